#!/usr/bin/env bash
# Lints the Python, Go, shell and JavaScript files and the workflows, except those in excluded.txt.
# `tests/install.sh lint` installs the linters.
# shellcheck disable=SC2317 # `lint` calls the linters by name.
set -euo pipefail
cd "$(dirname "$0")/../.."

tools=.deps/lint
excluded=tests/lint/excluded.txt
# Only files of this release may be excluded. The number is lowered whenever a file leaves the list.
release=17e99db
excluded_count=38
status=0

fail() {
    echo "tests/lint/run.sh: $*" >&2
    status=1
}

check_exclusions() {
    local file
    [ "$(grep -c . "$excluded")" = "$excluded_count" ] ||
        fail "$excluded must have $excluded_count files: add none, and lower excluded_count after removing one"
    while read -r file; do
        [ -f "$file" ] || fail "$file does not exist: remove it from $excluded"
        # A shallow clone lacks the release.
        if git cat-file -e "$release" 2>/dev/null && ! git cat-file -e "$release:$file" 2>/dev/null; then
            fail "$file is newer than $release: remove it from $excluded"
        fi
    done <"$excluded"
}

# Sorts the files into the arrays of their languages. The first line decides for a file without an extension.
find_files() {
    local file kind
    python=() typed=() go=() shell=() javascript=() workflows=()
    while IFS= read -r -d '' file; do
        [ -f "$file" ] || continue
        kind=${file##*/}
        [[ $kind == *.* ]] || IFS= read -r kind <"$file" || true
        case $kind in
        *.py | '#!'*python*)
            python+=("$file")
            [[ /$file == */tests/* && $file != tests/releases/api/* && $file != tests/releases/check.py ]] || typed+=("$file")
            ;;
        *.go) go+=("$file") ;;
        *.sh | '#!'*sh) shell+=("$file") ;;
        *.js | *.cjs | *.mjs | '#!'*node) javascript+=("$file") ;;
        *.yml | *.yaml) [[ $file != .github/workflows/* ]] || workflows+=("$file") ;;
        esac
    done < <(git ls-files -z --cached --others --exclude-standard | grep -zvxFf "$excluded")
}

# go vet takes whole packages, so its findings in excluded files are dropped. With -trimpath it uses what tests/install.sh has compiled.
vet() {
    local directory findings result=0
    while read -r directory; do
        findings=$(cd "$directory" && go vet -trimpath . 2>&1) && continue
        if grep -vE '^(#|go: downloading)' <<<"$findings" | sed -E "s|^(\./)?|$directory/|" |
            grep -vFf <(sed 's/$/:/' "$excluded"); then
            result=1
        fi
    done < <(dirname "$@" | sort -u)
    return "$result"
}

ruff() {
    "$tools/python/bin/ruff" check --quiet --no-cache --config tests/lint/ruff.toml "$@"
}

mypy() {
    "$tools/python/bin/mypy" --strict --follow-imports=silent --scripts-are-modules --cache-dir=/dev/null "$@"
}

eslint() {
    "$tools/node_modules/.bin/eslint" --max-warnings 0 --config "$tools/eslint.config.mjs" "$@"
}

tsc() {
    "$tools/node_modules/.bin/tsc" --project "$1"
}

actionlint() {
    .deps/bin/actionlint "$@"
}

# lint LINTER FILE…
lint() {
    echo "$1: $(($# - 1)) files"
    [ $# = 1 ] || "$@" || fail "$1 has failed"
}

check_exclusions
find_files
lint ruff "${python[@]}"
lint mypy "${typed[@]}"
lint vet "${go[@]}"
lint shellcheck "${shell[@]}"
lint eslint "${javascript[@]}"
lint tsc server/console/tsconfig.json
lint actionlint "${workflows[@]}"
exit "$status"
