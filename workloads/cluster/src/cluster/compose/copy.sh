#!/bin/sh
# Creates the volume $2 of the compose project $1, copies into it what the `--mount` option $3 shows at or below /copy,
# and prints the volume's folder. The engine copies between two containers that never run, which keeps the files' owners
# and needs neither root nor an image of the project.
set -e
label=com.docker.compose.project=$1 volume=$2 source=$3
docker volume create --label "$label" "$volume" >/dev/null
if [ -n "$source" ]; then
    # An empty archive. The teardown finds the image by its name.
    head -c 1024 /dev/zero | docker import --change "LABEL $label" - "$volume" >/dev/null
    reader=$(docker create --mount "$source,readonly" "$volume" none)
    writer=$(docker create --mount "type=volume,source=$volume,target=/copy" "$volume" none)
    # A pipeline has the status of its last command.
    failed=$({ { docker cp "$reader:/copy" - || echo yes >&3; } | docker cp - "$writer:/" >/dev/null; } 3>&1)
    [ -z "$failed" ] || exit 1
    docker rm "$reader" "$writer" >/dev/null
fi
docker volume inspect --format '{{.Mountpoint}}' "$volume"
