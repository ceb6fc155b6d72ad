#!/usr/bin/env bash
# Downloads the jars that a pom.xml names, unless the folder has them. Needs Java 25 and Maven 3.10.
#   jars.sh POM FOLDER [PROFILE]
set -euo pipefail
[ $# -ge 2 ] || { sed -n '2,3s/^# *//p' "$0" >&2; exit 2; }
pom=$1 folder=$(realpath -m "$2") profile=${3:-}
root=$(realpath "$(dirname "$0")/../..")
wanted=$({ cat "$pom"; echo "$profile"; } | sha256sum)
stamp=$folder/.complete

[ "$(cat "$stamp" 2>/dev/null)" != "$wanted" ] || exit 0
# Two versions of a library must not share a class path. A folder outside the repository may hold the user's own jars.
if [[ $folder == "$root"/* ]]; then
    rm -f "$stamp" "$folder"/*.jar "$folder"/*.jsa
elif [ -e "$stamp" ]; then
    echo "$folder has other jars than $pom names: empty that folder, or choose another" >&2
    exit 1
fi
mkdir -p "$folder"
mvn -q -B -f "$pom" ${profile:+-P "$profile"} dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$folder" >&2
echo "$wanted" >"$stamp"
