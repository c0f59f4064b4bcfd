import SpineFHIR
import Glibc
import JSON

/// Writes the pending versions in the order of their times. One that cannot be written holds back only the versions that
/// follow it or link to it.
final class MigrationWriter {
    /// Versions with one time were probably one transaction, so they stay together up to these limits.
    private static let momentVersionsMax = 1000
    private static let groupBytesMax = 4 << 20

    private let target: MigrationTarget
    private let report: MigrationReport
    private var state: MigrationState { target.state }
    private var options: Migration.Options { target.options }
    private var (run, pass) = (MigrationState.newID(), MigrationState.newID())
    private var effort = WritePlan.Effort.normal
    private var isStalled: Bool { effort != .normal }
    /// A version is held back until the operator acts, so others may be right to wait.
    private var needsOperator = false
    private var hasAdvanced = false

    init(_ target: MigrationTarget, _ report: MigrationReport) {
        (self.target, self.report) = (target, report)
    }

    /// - Returns: the number of versions that are still pending.
    @discardableResult
    func writePending() throws -> Int {
        guard try state.rows.first("queue ") != nil else { return 0 }
        if !options.notifies { try target.checkNoSubscribers() }
        // After a crash, the state must know every version that the target has.
        try state.rows.flush()
        effort = .normal
        while true {
            (pass, hasAdvanced) = (MigrationState.newID(), false)
            let pending = try writeQueue()
            guard pending > 0,
                let next = WritePlan.Effort(rawValue: hasAdvanced ? 0 : effort.rawValue + 1),
                next != .reordering || !needsOperator
            else { return pending }
            effort = next
        }
    }

    /// The operator may have changed the target since it refused a version.
    func forgetRefusals() { (run, needsOperator) = (MigrationState.newID(), false) }

    private func writeQueue() throws -> Int {
        var (group, names, bytes, count) = ([VersionRow](), Set<String>(), 0, 0)
        try state.rows.forEach("queue ") { _, key in
            guard let row = try state.version(key.string ?? ""), row.status == .pending else {
                return
            }
            count += 1
            if effort == .reordering {
                try write([row])
                if hasAdvanced { effort = .normal }
                return
            }
            while let last = group.last,
                names.contains(row.name) || bytes + row.bytes > Self.groupBytesMax
                    || group.count
                        >= (last.moment == row.moment ? Self.momentVersionsMax : options.batchSize)
            {
                let end = group.lastIndex { $0.moment != row.moment } ?? group.count - 1
                try write(Array(group[...end]))
                group.removeSubrange(...end)
                (names, bytes) = (Set(group.map(\.name)), group.reduce(0) { $0 + $1.bytes })
            }
            group.append(row)
            names.insert(row.name)
            bytes += row.bytes
        }
        try write(group)
        return count
    }

    /// Halves a refused group until the cause is alone.
    private func write(_ group: [VersionRow]) throws {
        guard var refused = try send(group) else { return }
        guard group.count == 1 else {
            let middle = group.count / 2
            let cuts = group.indices.dropFirst().filter { group[$0].moment != group[$0 - 1].moment }
            let cut = cuts.min { abs($0 - middle) < abs($1 - middle) } ?? middle
            try write(Array(group[..<cut]))
            return try write(Array(group[cut...]))
        }
        // Resources that refer to each other can only be deleted together.
        var joined = group
        while isStalled, joined.count < Self.momentVersionsMax,
            let name = refused.response.detail("referrer")?["valueString"]?.string,
            let referrer = try state.next(of: name),
            !joined.contains(where: { $0.key == referrer.key })
        {
            joined.append(referrer)
            guard let again = try send(joined) else { return }
            refused = again
        }
        try handleRefusal(of: refused.versions, refused.response)
    }

    /// Nil unless the target refuses the transaction.
    private func send(_ group: [VersionRow]) throws -> (
        versions: [VersionRow], response: ServerResponse
    )? {
        while true {
            var plan = WritePlan(
                state, blocked: [run, pass], externalBases: options.externalBases.map(\.url),
                effort: effort)
            for row in group { try plan.add(row) }
            if plan.needsOption { needsOperator = true }
            for (row, problem) in plan.incomplete.values where try !skip(row, problem) {
                try block(row, in: run, problem)
            }
            if !plan.incomplete.isEmpty { continue }
            let names = plan.versions.map(\.name)
            guard !names.isEmpty else { return nil }
            // `If-None-Match` also holds for a resource that was created and deleted meanwhile.
            if try catchUp(names.filter { try !state.head($0).exists }) { continue }
            let response = try target.write(plan.entries())
            // The client may have repeated a request that was applied.
            if response.status == 412, try catchUp(names) { continue }
            if response.isRejection || response.status == 403 && Self.entry(of: response) != nil {
                return (plan.versions, response)
            }
            let results = try MigrationTarget.results(response, count: names.count)
            for (name, result) in zip(names, results) {
                for text in result.entryWarnings { report.add(.remark, name, text) }
            }
            let ids: [String?] = results.map {
                let id = VersionLabel(response: $0["response"]).id
                return id.isEmpty ? nil : id
            }
            try target.finish(zip(plan.versions, ids).map { ($0, $1) })
            hasAdvanced = true
            report.summary.written += names.count
            report.progress("\(report.summary.written) versions written")
            try state.checkpoint()
            return nil
        }
    }

    /// Whether that changed the state.
    private func catchUp(_ names: [String]) throws -> Bool {
        var isChanged = false
        for name in try target.changed(among: names) {
            let before = try state.head(name).json
            if let conflict = try target.catchUp(name), let row = try state.next(of: name) {
                try block(row, in: run, conflict)
                isChanged = true
            }
            if try state.head(name).json != before { (isChanged, hasAdvanced) = (true, true) }
        }
        return isChanged
    }

    private static func entry(of response: ServerResponse) -> Int? {
        let path = response.issues.first?["expression"]?.strings.first ?? ""
        return Int(path.trimmingPrefix("Bundle.entry[").prefix { $0 != "]" })
    }

    private func handleRefusal(of versions: [VersionRow], _ response: ServerResponse) throws {
        let index = Self.entry(of: response).flatMap { versions.indices.contains($0) ? $0 : nil }
        let row = versions[index ?? 0]
        let cause = "the target refused it: " + response.cause(ofEntry: index ?? 0, row.name)
        // Other writes can supply a missing resource, or free a unique value.
        let mayPass =
            response.status == 409 || response.issues.contains { $0["code"] == "not-found" }
        guard response.status != 403, index != nil || versions.count == 1,
            !mayPass || isStalled && row.problem == cause, try skip(row, cause)
        else { return try block(row, in: mayPass ? pass : run, cause) }
    }

    /// Saves an old version in place of writing it, if the operator allows that.
    private func skip(_ version: VersionRow, _ cause: String) throws -> Bool {
        var row = version
        guard options.skipsRefused, try state.version(of: row.name, after: row.order) != nil,
            let body = try state.body(row)
        else { return false }
        let path = state.directory + "/skipped.ndjson"
        let descriptor = open(path, O_WRONLY | O_CREAT | O_APPEND | O_SYNC | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw ToolError.system("cannot write \(path)") }
        try OpenFile(descriptor: descriptor).write(body.serialized() + [0x0A], name: path)
        row.problem = cause
        try target.finish([(row, nil)])
        // The resource's history will not show that this version is done.
        try state.rows.flush()
        hasAdvanced = true
        return true
    }

    private func block(_ version: VersionRow, in scope: Int, _ problem: String) throws {
        if scope == run { needsOperator = true }
        var row = version
        (row.problem, row.blockedIn) = (problem, scope)
        try state.save(row)
    }
}
