import ArgumentParser
import Primitives

/// The two flags that turn protections off (docs/security.md).
struct SafetyOptions: ParsableArguments {
    @Flag(help: "Serve other hosts without authenticating them, as etcd does.")
    var insecure = false
    @Flag(
        help:
            "For invented data only: the clinical rules warn instead of refusing, and prescriptions need no valid signature."
    )
    var sandbox = false

    var metrics: String {
        MetricLine.text([
            .gauge("spine_insecure", "1 if this member runs with --insecure.", insecure),
            .gauge("spine_sandbox", "1 if this member runs with --sandbox.", sandbox),
        ])
    }
}
