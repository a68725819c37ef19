apiVersion: v2
name: raftmq
description: A RocketMQ-compatible broker and name server with automatic fail-over
type: application
version: 1.1.0
appVersion: 1.1.0
