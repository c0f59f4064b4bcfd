/// The result of all checks: a pure function of the facts.
package struct Report: Encodable, Sendable {
    package struct Outcome: Encodable, Hashable, Sendable {
        package enum Status: String, Encodable, Sendable {
            case passed, failed, incomplete, skipped
        }

        package var name: Check
        package var status: Status
    }

    /// Every check that was not skipped was made in full, and found nothing.
    package let healthy: Bool
    package private(set) var checks: [Outcome] = []
    /// The critical ones first.
    package private(set) var findings: [Finding] = []
    /// For JSON: with a finding for each keyspace, since programs look for its name in the summary.
    private var itemized: [Finding] = []
    package private(set) var gaps: [Gap] = []
    /// `--insecure` and `--sandbox`, by the name of each member that reports them. No skip hides them.
    private var flags: [String: [String]] = [:]

    private enum CodingKeys: String, CodingKey {
        case healthy, checks, flags
        case itemized = "findings"
        case gaps = "unchecked"
    }

    package init(_ facts: ClusterFacts, skipping skipped: Set<Check> = []) {
        var found: [Finding] = []
        for check in Check.allCases {
            guard !skipped.contains(check) else {
                checks.append(Outcome(name: check, status: .skipped))
                continue
            }
            var examination = Examination(check, facts)
            examination.run()
            found += examination.findings
            itemized +=
                check == .keyspaces
                ? Examination.findingsOfEachKeyspace(facts) : examination.findings
            gaps += examination.gaps
            let status: Outcome.Status =
                !examination.findings.isEmpty
                ? .failed : examination.gaps.isEmpty ? .passed : .incomplete
            checks.append(Outcome(name: check, status: status))
        }
        func bySeverity(_ all: [Finding]) -> [Finding] {
            all.filter { $0.severity == .critical } + all.filter { $0.severity != .critical }
        }
        (findings, itemized) = (bySeverity(found), bySeverity(itemized))
        healthy = findings.isEmpty && gaps.isEmpty
        for member in facts.members { flags[member.name] = member.flags?.names }
    }

    /// The report for people. The lines hold text from the cluster, which is not escaped.
    package var lines: [String] {
        var lines: [String] = []
        // Findings with the same cause, or else the same remedy, share their actions and runbooks.
        for block in findings.grouped(by: { $0.causes ?? [$0.action] }) {
            lines += block.map {
                "\($0.severity.rawValue.uppercased()) \($0.check.rawValue): \($0.summary)"
            }
            lines += block.map { "  Action:  \($0.action)" }.distinct
            lines.append("  Runbook: \(Words.list(block.map(\.runbook.path).distinct))")
        }
        var reasons: [String] = []
        for gap in gaps where !reasons.contains(gap.reason) { reasons.append(gap.reason) }
        for reason in reasons {
            let names = gaps.filter { $0.reason == reason }.map(\.check.rawValue)
            lines += ["NOT CHECKED: \(reason)", "  Affects: \(Words.list(names))"]
        }
        if !lines.isEmpty { lines.append("") }
        for flag in Set(flags.values.joined()).sorted() {
            lines.append(
                "\(flag): \(Words.list(flags.filter { $0.value.contains(flag) }.keys.sorted()))")
        }
        for status in [Outcome.Status.passed, .skipped, .incomplete, .failed] {
            let names = checks.filter { $0.status == status }.map(\.name.rawValue)
            if !names.isEmpty { lines.append("\(status.rawValue): \(Words.list(names))") }
        }
        return lines + (healthy ? ["no findings"] : [])
    }
}

extension Examination {
    fileprivate static func findingsOfEachKeyspace(_ facts: ClusterFacts) -> [Finding] {
        var examination = Examination(.keyspaces, facts)
        examination.groupsKeyspaces = false
        examination.run()
        return examination.findings
    }

    fileprivate mutating func run() {
        // These two say why nothing responded.
        if check != .members, check != .quorum, !facts.members.contains(where: \.isReachable) {
            return cannotCheck("no member responded")
        }
        switch check {
        case .quorum: checkQuorum()
        case .keyspaces:
            checkKeyspaces()
            checkNotRestored()
            checkClosedCopies()
            checkSearchParameters()
            checkRestoredIndexes()
            checkDirectory()
            checkExceptions()
            checkTerminology()
            checkTransactions()
        case .members:
            checkMembers()
            checkLinks()
            checkSettings()
            checkFlagsAgree()
        case .zones: checkZones()
        case .replicas: checkReplicas()
        case .lag: checkLag()
        case .alarms: checkAlarms()
        case .diskLatency: checkDiskLatency()
        case .diskSpace: checkDiskSpace()
        case .clocks: checkClocks()
        case .certificates: checkCertificates()
        case .tls: checkTLS()
        case .authentication: checkAuthentication()
        case .backups: checkBackups()
        case .documents: checkDocuments()
        case .versions: checkVersions()
        case .cache: checkCache()
        case .writeStalls: checkWriteStalls()
        case .pools: checkPools()
        }
    }
}
