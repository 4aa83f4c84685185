apiVersion: v2
name: trizone
description: A DynamoDB that you can run, look inside and break, replicated across three availability zones
type: application
version: 1.0.0
appVersion: "1.0.0"
keywords: [dynamodb, database, raft]
