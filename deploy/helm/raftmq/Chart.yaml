apiVersion: v2
name: raftmq
description: A RocketMQ-compatible broker and name server with automatic fail-over
type: application
version: 0.9.0
appVersion: 0.9.0
