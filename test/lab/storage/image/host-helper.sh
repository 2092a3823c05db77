#!/bin/bash
# Runs the host's usermode helper for one call of its storage kernel, with the environment that a kernel gives it.

read -r event resource
read -r helper </run/drbd-usermode-helper
env -i HOME=/ TERM=linux PATH=/sbin:/usr/sbin:/bin:/usr/bin "$helper" "$event" "$resource" </dev/null >/dev/null 2>&1
echo $?
