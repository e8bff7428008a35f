# One institution's node. docs/operating/running-a-network.md says how to set it up.
name: p2pledger

services:
  node:
    image: localhost/p2pledger
    build:
      context: ..
      dockerfile: deploy/Containerfile
    volumes:
      - data:/var/lib/p2pledger
    ports:
      - "7400:7400"
      - "7410:7410"
      - "127.0.0.1:7401:7401"
    restart: unless-stopped
    stop_grace_period: 60s
    read_only: true
    tmpfs: [/tmp]
    cap_drop: [ALL]
    security_opt: [no-new-privileges]
    ulimits:
      nofile: 4096
    healthcheck:
      test: [CMD, p2pledger, node, status, --no-compare]
      interval: 30s
      timeout: 20s
      start_period: 60s

volumes:
  data:
