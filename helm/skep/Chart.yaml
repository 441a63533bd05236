apiVersion: v2
name: skep
description: Managers and agents of a Skep cluster, which speaks the Docker Engine and Swarm API
type: application
version: 0.6.0
appVersion: 0.6.0
kubeVersion: ">=1.27.0-0"
keywords: [docker, swarm, containers]
