#!/usr/bin/env bash
# swift format on all Swift; ruff and shellcheck on scripts; mypy on Python outside Tests; actionlint on the workflows.
# Scripts that are listed in lint-exempt.txt are not checked.
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.." || exit 1
ROOT="$PWD"
. Cluster/install.sh

# Debian 12 has no ruff. The versions are pinned, so that a new release cannot fail an unchanged commit.
TOOLS=.build/lint
REQUIREMENTS=(ruff==0.17.8 mypy==2.5.0)

install_tools() {
    install_packages shellcheck python3-venv || return 1
    [ "$(cat "$TOOLS/installed" 2>/dev/null)" != "${REQUIREMENTS[*]}" ] || return 0
    "$PYTHON" -m venv --clear "$TOOLS" &&
        "$TOOLS/bin/pip" install --quiet --disable-pip-version-check "${REQUIREMENTS[@]}" &&
        echo "${REQUIREMENTS[*]}" >"$TOOLS/installed"
}

# Prints the files that match the conditions for find(1) and are not exempt.
files() {
    find .ci conftest.py Benchmarks Cluster Plugins Sources Tests -type f \( "$@" \) | grep -vxFf Cluster/lint-exempt.txt | sort
}

lint_workflows() {
    if install_conda actionlint "${WORKFLOW_TOOLS[@]}"; then
        .build/actionlint/bin/actionlint .github/workflows/*.yml
    elif command -v actionlint >/dev/null; then
        actionlint .github/workflows/*.yml
    else
        echo "skipped actionlint: it is not in PATH, and micromamba is missing or could not install it" | tee -a "${SPINE_SKIPS:-/dev/null}"
        [ -z "${SPINE_CI:-}" ]
    fi
}

install_tools || exit 1
mapfile -t shell < <(files -name '*.sh' -o -name run -o -name clang -o -name swift-frontend)
mapfile -t python < <(files -name '*.py')
mapfile -t typed < <(files -name '*.py' ! -path 'Tests/*' ! -name conftest.py)

code=0
find Package.swift Plugins Sources Tests Benchmarks docs -name .build -prune -o -name '*.swift' ! -name '*.pb.swift' ! -path '*/Generated/*' -print0 |
    xargs -0 swift format lint --strict --parallel --configuration .swift-format || code=1
shellcheck --external-sources "${shell[@]}" || code=1
"$TOOLS/bin/ruff" check --quiet "${python[@]}" || code=1
"$TOOLS/bin/mypy" "${typed[@]}" || code=1
lint_workflows || code=1
exit "$code"
