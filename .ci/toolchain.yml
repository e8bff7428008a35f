# The languages' tools from conda-forge, for the workflows. On another machine:
#   micromamba create -f .ci/toolchain.yml && micromamba activate p2pledger
name: p2pledger
channels: [conda-forge]
dependencies:
  - python=3.15
  - gcc=16
  - nodejs=26
  - openjdk=25
  - maven
