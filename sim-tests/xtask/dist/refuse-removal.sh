# shellcheck shell=sh
# Without the program, nothing could remove the pods, rules and keys. dpkg passes `remove`, and rpm passes 0.
if { [ "$1" = remove ] || [ "$1" = 0 ]; } && [ ! -e /usr/local/bin/keelstone ]; then
    for unit in /etc/systemd/system/multi-user.target.wants/keelstone-*.service; do
        if [ -L "$unit" ]; then
            echo "${unit##*/} is enabled: run keelstone reset first, or disable the unit to keep its data" >&2
            exit 1
        fi
    done
fi
