# shellcheck shell=bash
# Runs the steps of `Cluster/run test` with time limits, and keeps their tally. Sourced by test.sh.

# In seconds, for machines three times slower than two ordinary cores.
UNIT_LIMIT=2000

scratch="$(mktemp -d)"
export SPINE_TALLY="$scratch/tally"
: >"$SPINE_TALLY"
# The seconds of CPU, the seconds on the clock and the title of each step.
export SPINE_STEPS="$scratch/steps"
: >"$SPINE_STEPS"
# The titles of the steps that failed, and the failed checks of scripts, for the summary at the end.
export SPINE_FAILURES="$scratch/failures"
: >"$SPINE_FAILURES"
# What did not run, and why.
export SPINE_SKIPS="$scratch/skips"
: >"$SPINE_SKIPS"
child=
# Processes of the functions that run beside this one, by name.
declare -A lanes=()

cleanup() {
    trap - EXIT
    # timeout(1) passes it on; the scripts then end the servers they started.
    kill -TERM "${lanes[@]}" ${child:+"$child"} 2>/dev/null
    wait
    rm -rf "$scratch"
}
trap cleanup EXIT
trap 'exit 130' INT
trap 'exit 143' TERM HUP

tally() {
    echo "$1 $2 $3" >>"$SPINE_TALLY"
    [ "$2" -eq 0 ] || echo "FAILED  ${title:-preparation}" >>"$SPINE_FAILURES"
}

# Sets `cpu` to the seconds of CPU that this shell's finished children have used (proc(5), /proc/PID/stat).
read_cpu() {
    local fields
    read -ra fields <"/proc/$BASHPID/stat"
    cpu=$(((fields[15] + fields[16]) / $(getconf CLK_TCK)))
}

# Runs the command of the step `title` in the background and waits, so that a signal is handled at once. Says how
# long it took.
bounded() {
    local limit="$1" code begun="$SECONDS" seconds cpu before
    shift
    read_cpu
    before="$cpu"
    timeout --kill-after=30 "$limit" "$@" </dev/null &
    child=$!
    wait "$child"
    code=$?
    child=
    seconds=$((SECONDS - begun))
    read_cpu
    cpu=$((cpu - before))
    printf '%6d %6d  %s\n' "$cpu" "$seconds" "$title" >>"$SPINE_STEPS"
    echo "        $seconds s, $cpu s of CPU"
    [ "$code" -ne 124 ] || echo "FAILED  not finished within $limit s: $*"
    return "$code"
}

# A command that is one check by its exit code.
single() {
    local title="$1" limit="$2"
    shift 2
    echo
    echo "== $title"
    if bounded "$limit" "$@"; then
        echo "ok      $title"
        tally 1 0 0
    else
        echo "FAILED  $title"
        tally 0 1 0
        return 1
    fi
}

# Runs a function beside what follows; `joined` waits for its end, and shows what it printed.
beside() {
    stoppable "$1" >"$scratch/$1.log" 2>&1 &
    lanes[$1]=$!
}

stoppable() {
    trap '[ -z "$child" ] || { kill -TERM "$child"; wait "$child"; }; exit 143' TERM
    "$1"
}

joined() {
    local code
    wait "${lanes[$1]}"
    code=$?
    unset "lanes[$1]"
    cat "$scratch/$1.log"
    return "$code"
}

finish() {
    echo
    echo "== the costliest steps: seconds of CPU, and on the clock (some ran in parallel)"
    sort -rn "$SPINE_STEPS" | head -n 20
    read_cpu
    printf '%6d %6d  %s\n' "$cpu" "$SECONDS" "the whole run"
    awk '{ long += $4 } END { if (long) print "skipped " long " long tests: they run with --full" }' "$SPINE_TALLY" >>"$SPINE_SKIPS"
    if [ -s "$SPINE_SKIPS" ]; then
        echo
        echo "== not run"
        cat "$SPINE_SKIPS"
    fi
    if [ -s "$SPINE_FAILURES" ]; then
        echo
        echo "== failures"
        cat "$SPINE_FAILURES"
    fi
    echo
    awk '{ p += $1; f += $2; s += $3 }
        END { printf "%d passed, %d failed, %d skipped\n", p, f, s; exit f > 0 }' "$SPINE_TALLY"
    exit
}

# Title, and the command that runs them.
unit_tests() {
    local title="unit tests: $1" log="$scratch/unit.$BASHPID.log" code passed failed skipped
    shift
    echo
    echo "== $title"
    bounded "$UNIT_LIMIT" "$@" >"$log" 2>&1
    code=$?
    passed=$(grep -E '^[^ ]+ Test .* passed after ' "$log" | grep -vc ' Test run with ')
    failed=$(grep -E '^[^ ]+ Test .* failed after ' "$log" | grep -vc ' Test run with ')
    skipped=$(grep -cE '^[^ ]+ Test .* skipped' "$log")
    sed -nE 's/^[^ ]+ Test (.*) skipped(.*)/skipped \1\2/p' "$log" >>"$SPINE_SKIPS"
    grep -E 'recorded an issue|^[^ ]+ Test .* failed after |^[^ ]+ Test run with ' \
        "$log"
    if [ "$code" -ne 0 ] && [ "$failed" -eq 0 ] || [ "$((passed + failed))" -eq 0 ]; then
        echo "FAILED  the unit test run ended with $code; what stopped it, and its last lines:"
        # A crash prints its reason first, then hundreds of lines of registers and images.
        grep -nE -A 1 'Fatal error|Precondition failed|Assertion failed|error: Exited with' "$log" |
            head -n 20
        grep -E -A 60 '^Thread [0-9]+ .*crashed' "$log" | grep -E '^Thread |^[0-9]+ .* in ' |
            head -n 20
        tail -n 30 "$log"
        failed=$((failed + 1))
    fi
    grep -E 'recorded an issue|Fatal error' "$log" | head -n 10 | cut -c 1-400 >>"$SPINE_FAILURES"
    tally "$passed" "$failed" "$skipped"
}
