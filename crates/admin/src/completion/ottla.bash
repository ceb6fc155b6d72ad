# shellcheck shell=bash
# The program gets the line up to the cursor, and the end of it that a candidate replaces. It quotes the candidates.
_ottla_complete() {
    local candidate
    COMPREPLY=()
    while IFS= read -r candidate || [[ $candidate ]]; do
        COMPREPLY+=("$candidate")
    done < <(OTTLA_COMPLETE=bash ottla -- "${COMP_LINE:0:COMP_POINT}" "$2")
    if [[ ${COMPREPLY-} == *[=/:] ]]; then
        compopt -o nospace 2>/dev/null
    fi
    return 0
}
# Bash has nosort since 4.4.
complete -o bashdefault -o nosort -F _ottla_complete ottla 2>/dev/null ||
    complete -o bashdefault -F _ottla_complete ottla
