/// The two flags of `spined` that turn protections off, as one member reports them.
package struct SafetyFlags: Sendable {
    package let insecure: Bool
    package let sandbox: Bool

    /// Returns nil for release 0.5.0, which has neither the flags nor the protections.
    package init?(_ metrics: MetricSet) {
        guard let insecure = metrics.value("spine_insecure"),
            let sandbox = metrics.value("spine_sandbox")
        else { return nil }
        (self.insecure, self.sandbox) = (insecure == 1, sandbox == 1)
    }

    /// Those that are set, as on the command line.
    package var names: [String] {
        (insecure ? ["--insecure"] : []) + (sandbox ? ["--sandbox"] : [])
    }
}

extension MemberFacts {
    package var flags: SafetyFlags? { metrics.value.flatMap(SafetyFlags.init) }
}

extension Examination {
    private func members(where flag: KeyPath<SafetyFlags, Bool>, is value: Bool) -> [String] {
        facts.members.filter { $0.flags?[keyPath: flag] == value }.map(\.name)
    }

    /// Whether a request is refused must not depend on the member that receives it.
    mutating func checkFlagsAgree() {
        for (name, flag) in [("--insecure", \SafetyFlags.insecure), ("--sandbox", \.sandbox)] {
            let (set, unset) = (members(where: flag, is: true), members(where: flag, is: false))
            guard !set.isEmpty, !unset.isEmpty else { continue }
            report(
                .critical, nil,
                "the members disagree on \(name): it is set on \(Words.list(set)), and not on \(Words.list(unset))",
                action: "Restart \(Words.list(set)) without \(name).", .install)
        }
    }

    /// Authentication is a replicated setting, so any member's metric will do.
    mutating func checkAccess() {
        let isOff: Bool = facts.scrapes.contains { $0.value("spine_auth_enabled") != 1 }
        let open: [String] = facts.members.filter {
            $0.metrics.value != nil && $0.flags?.insecure != false
        }.map(\.name)
        let (insecure, sandboxes) = (
            members(where: \.insecure, is: true), members(where: \.sandbox, is: true)
        )
        if isOff {
            report(
                open.isEmpty ? .warning : .critical, nil,
                open.isEmpty
                    ? "authentication is off, so any program on a member's host, or with a client certificate, may read and change every record"
                    : "authentication is off, so any client may read and change every record through \(Words.list(open))",
                action: "Add the user root, then run `spinectl auth enable`.", .security)
        } else if !insecure.isEmpty {
            report(
                .warning, nil,
                "--insecure is set on \(Words.list(insecure)), which allows peers without certificates",
                action:
                    "Give the members mutual TLS for peers, and restart them without --insecure.",
                .tls)
        }
        guard !sandboxes.isEmpty else { return }
        report(
            .warning, nil,
            "--sandbox is set on \(Words.list(sandboxes)), so the clinical rules only warn",
            action: "Unless all data is invented, restart them without --sandbox.", .install)
    }
}
