# What the .deb and the .rpm contain. `make package` puts the files into bin/package/files first.
name: kring
arch: ${PACKAGE_ARCH}
version: ${PACKAGE_VERSION}
section: database
maintainer: Kring developers <kringdb@users.noreply.github.com>
license: Apache-2.0
description: |
  Distributed key-value store
  Kring keeps three synced copies of every value, answers reads linearizably and speaks REST.
  "kring dev" starts a whole cluster on this machine.
contents:
  - src: bin/package/files/
    dst: /usr
    type: tree
  - src: deploy/kring.yaml
    dst: /etc/kring/kring.yaml
    type: config|noreplace
scripts:
  postinstall: deploy/package/install
  postremove: deploy/package/reload
overrides: # what creates the user
  deb:
    depends: [passwd]
  rpm:
    depends: [shadow-utils]
