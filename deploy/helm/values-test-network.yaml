# A whole network under load, for measurements. Whoever can read the release's Secret has all its keys.

testNetwork:
  enabled: true
  validators: 4
  load:
    generators: 4
    args: ["--rates=250,1000", --seconds=60, --warmup=10]

node:
  settings:
    index: false

persistence:
  size: 20Gi
