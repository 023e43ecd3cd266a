#!/bin/sh
# The `pegasus` command of the container image.

# The working directory is not writable, so the default directory of a onebox is in the volume.
if [ "${1:-}" = onebox ] && [ "$PWD" = / ]; then
  case " $*" in
    *" --dir"*) ;;
    *) set -- "$@" --dir=/data/onebox ;;
  esac
fi
export PEGASUS_PACKAGE="$0"
exec deno run --quiet --no-prompt --cached-only --allow-all /app/roles/main.ts "$@"
