/// The checks of `spinectl doctor`, in the order of its report (docs/operations/doctor.md).
package enum Check: String, CaseIterable, Encodable, Sendable {
    case quorum, members, zones, replicas, lag, alarms
    case diskLatency = "disk-latency"
    case diskSpace = "disk-space"
    case clocks, certificates, tls, authentication, backups, versions, keyspaces, cache
    case writeStalls = "write-stalls"
    case pools, documents
}

/// A page of the operations manual.
package enum Runbook: String, CaseIterable, Encodable, Sendable {
    case install, upgrades, rotate, alerts, backup, space, clocks, stalls, zones, integrity
    case membership, recovery, tls, audit, keyspaces, encryption, signatures, ods, overload
    case health, mirror, standby, terminology, security
    case replaceNode = "replace-node"
    case loseZone = "lose-zone"
    case loseQuorum = "lose-quorum"
    case exceptions = "eps-exceptions"
    case patientRecord = "patient-record"
    case documents = "document-care"

    package var path: String {
        if self == .security { return "docs/security.md" }
        let isReference: Bool = [.ods, .exceptions, .patientRecord].contains(self)
        return "docs/\(isReference ? "reference" : "operations")/\(rawValue).md"
    }

    package func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        try container.encode(path)
    }
}

/// Something that an operator should act on.
package struct Finding: Encodable, Hashable, Sendable {
    package enum Severity: String, Encodable, Sendable {
        /// Requests fail or data is at risk, now or within days.
        case critical
        case warning
    }

    package var check: Check
    package var severity: Severity
    /// nil if it concerns the whole cluster.
    package var member: String?
    package var summary: String
    package var action: String
    package var runbook: Runbook
    /// All keyspaces and shards that it concerns, where the summary may name only some.
    package var keyspaces: [String]?
    /// The members whose failure or sickness it follows from.
    package var causes: [String]?
}

/// A check, or a part of one, that could not be made.
package struct Gap: Encodable, Hashable, Sendable {
    package var check: Check
    package var reason: String
}

/// Collects the results of one check.
struct Examination {
    let check: Check
    let facts: ClusterFacts
    /// Keyspaces with the same fault share a finding.
    var groupsKeyspaces = true
    private(set) var findings: [Finding] = []
    private(set) var gaps: [Gap] = []

    init(_ check: Check, _ facts: ClusterFacts) { (self.check, self.facts) = (check, facts) }

    mutating func report(
        _ severity: Finding.Severity, _ member: String? = nil, _ summary: String, action: String,
        _ runbook: Runbook, causedBy causes: [String] = [], keyspaces: [String]? = nil
    ) {
        let finding = Finding(
            check: check, severity: severity, member: member, summary: summary, action: action,
            runbook: runbook, keyspaces: keyspaces,
            causes: causes.isEmpty ? nil : Set(causes).sorted())
        if !findings.contains(finding) { findings.append(finding) }
    }

    mutating func cannotCheck(_ reason: String) {
        let gap = Gap(check: check, reason: reason)
        if !gaps.contains(gap) { gaps.append(gap) }
    }

    mutating func lacks(_ metric: String, _ member: MemberFacts) {
        cannotCheck("\(member.name) does not export \(metric)")
    }

    /// Notes a gap if there is no member list.
    mutating func needsMemberList() {
        guard let reason = facts.memberListFailure else { return }
        cannotCheck("the member list is unavailable: \(reason)")
    }

    /// The members whose metrics were fetched. Notes a gap for all others.
    mutating func scrapedMembers() -> [(member: MemberFacts, metrics: MetricSet)] {
        needsMemberList()
        return facts.members.compactMap { member in
            switch member.metrics {
            case .success(let metrics): return (member, metrics)
            case .failure(let error):
                cannotCheck(
                    member.isReachable
                        ? "the metrics of \(member.name) are unavailable: \(error.reason)"
                        : "\(member.name) is unreachable")
                return nil
            }
        }
    }
}

/// Quantities for people.
package enum Words {
    static func whole(_ number: Double) -> String {
        Int(exactly: number.rounded()).map { "\($0)" } ?? "\(number)"
    }

    static func duration(_ seconds: Double) -> String {
        switch abs(seconds) {
        case ..<2: "\(whole(abs(seconds) * 1000)) ms"
        case ..<120: "\(whole(abs(seconds))) s"
        case ..<7_200: "\(whole(abs(seconds) / 60)) min"
        case ..<172_800: "\(whole(abs(seconds) / 3_600)) hours"
        default: "\(whole(abs(seconds) / 86_400)) days"
        }
    }

    static func size(_ bytes: Double) -> String {
        let mebibytes = bytes / 1_048_576
        return mebibytes < 10_240 ? "\(whole(mebibytes)) MiB" : "\(whole(mebibytes / 1024)) GiB"
    }

    static func list(_ items: some Sequence<String>) -> String { items.joined(separator: ", ") }

    static func either(_ items: [String]) -> String { items.joined(separator: " or ") }

    /// The first few, and the number of the others.
    static func some(_ items: [String]) -> String {
        items.count <= 5 ? list(items) : "\(list(items.prefix(4))) and \(items.count - 4) more"
    }

    package static func keyspaces(_ names: [String]) -> String {
        let names = names.distinct
        return (names.count == 1 ? "keyspace " : "keyspaces ") + some(names)
    }
}

extension Array {
    /// In the order of each key's first element.
    func grouped<Key: Hashable>(by key: (Element) -> Key) -> [[Element]] {
        Dictionary(grouping: indices) { key(self[$0]) }.values.sorted { $0[0] < $1[0] }.map {
            $0.map { self[$0] }
        }
    }
}

extension [String] {
    var distinct: [String] { grouped { $0 }.map { $0[0] } }
}
