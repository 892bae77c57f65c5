apiVersion: v2
name: skerry
description: A Multi-Raft sharded key-value store
type: application
version: 0.2.0
appVersion: 0.2.0
# Members get their ids from the numbers of their pods, and those begin at 1.
kubeVersion: '>=1.28.0-0'
