#!/bin/sh
# Saves the logs of a compose project, then removes its containers, networks, volumes and the images built for it.
project=@PROJECT@
label=label=com.docker.compose.project=$project
cd "$(dirname "$0")" || exit 1

# Repeats until nothing is found: the engine may still be creating something for an interrupted `up`.
for _ in 1 2 3 4 5; do
    containers=$(docker ps --all --quiet --filter "$label") || exit 1
    networks=$(docker network ls --quiet --filter "$label") || exit 1
    volumes=$(docker volume ls --quiet --filter "$label") || exit 1
    images=$(docker image ls --format '{{.Repository}}:{{.Tag}}' --filter "reference=$project?*") || exit 1
    [ -n "$containers$networks$volumes$images" ] || exit 0

    # All at once, so that no log shows a node reacting to the removal of another.
    echo "$containers" | xargs -r docker kill 2>/dev/null
    docker ps --all --filter "$label" --format '{{.ID}} {{.Label "com.docker.compose.service"}}' |
        while read -r id service; do
            # A container that only serves to copy files belongs to no service.
            [ -n "$service" ] || continue
            mkdir -p "./$service" && docker logs "$id" >>"./$service/node.log" 2>&1
        done
    echo "$containers" | xargs -r docker rm --force --volumes
    echo "$networks" | xargs -r docker network rm
    echo "$volumes" | xargs -r docker volume rm
    echo "$images" | xargs -r docker image rm
done
exit 1
