apiVersion: v2
name: p2pledger
description: One institution's node of a p2pledger network with its services, or a whole test network under load.
version: 0.8.0
appVersion: "0.8.0"
kubeVersion: ">=1.28.0-0"
