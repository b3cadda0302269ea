apiVersion: v2
name: kring
description: A distributed key-value store that grows and shrinks while it runs
type: application
version: 0.1.0
appVersion: dev
kubeVersion: ">=1.25.0-0"
home: https://github.com/kringdb/kring
