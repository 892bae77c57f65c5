apiVersion: v2
name: skerry
description: A Multi-Raft sharded key-value store
type: application
version: 0.7.0
appVersion: 0.7.0
# Member ids are the ordinals of the pods, which must start at 1.
kubeVersion: '>=1.28.0-0'
