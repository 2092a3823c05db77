#!/bin/sh
# Vagrant runs the triggers of all machines at the same time. The lock lets one run after the other.

cd "$(dirname "$0")" || exit 1
LAB=vagrant exec flock -o Vagrantfile sh ../../packaging/with-setup.sh node test/vagrant/trigger.ts "$@"
