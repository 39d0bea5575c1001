apiVersion: v2
name: shanghai
description: A distributed SQL database that speaks PostgreSQL's protocol
version: 0.4.0
appVersion: 0.4.0
kubeVersion: ">= 1.27.0-0"
