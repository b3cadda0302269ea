apiVersion: v2
name: kring
description: A distributed key-value store that grows and shrinks while it runs
type: application
# 'make manifests' copies both versions from cmd/kring/VERSION.
version: 0.15.0
appVersion: 0.15.0
kubeVersion: ">=1.25.0-0"
