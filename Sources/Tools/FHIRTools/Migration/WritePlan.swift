import FHIRCore
import JSON

/// The versions of one transaction: those that are due, and the pending ones that they link to.
struct WritePlan {
    /// Below the server's limits. A version that would exceed them waits until its links have been written.
    private static let versionsMax = 5000
    private static let bytesMax = 12 << 20

    /// What a pass tries after the one before it wrote nothing.
    enum Effort: Int {
        case normal
        /// Joins deletions, and leaves a link that does not fit for the target to judge.
        case stalled
        /// The source's times contradict its links, so one version goes ahead of those that seem to precede it.
        case reordering
    }

    private struct Wait: Error { var reason: String }

    let state: MigrationState
    /// The run and the pass: see `VersionRow.blockedIn`.
    let blocked: [Int]
    let externalBases: [String]
    let effort: Effort
    /// A version waits for an option that the operator has not given.
    private(set) var needsOption = false
    /// Versions that lack an attachment's content, and so were left out.
    private(set) var incomplete: [String: (row: VersionRow, problem: String)] = [:]
    private(set) var versions: [VersionRow] = []
    private var bodies: [String: JSONValue] = [:]
    private var keys: Set<String> = []
    private var bytes = 0

    init(_ state: MigrationState, blocked: [Int], externalBases: [String], effort: Effort) {
        (self.state, self.blocked) = (state, blocked)
        (self.externalBases, self.effort) = (externalBases, effort)
    }

    /// Adds the version with all that it needs, or records why it waits.
    mutating func add(_ due: VersionRow) throws {
        try add(due, createsTargets: true)
        if effort == .reordering { try add(due, createsTargets: false) }
    }

    private mutating func add(_ due: VersionRow, createsTargets: Bool) throws {
        guard !keys.contains(due.key), var row = try state.next(of: due.name), row.key == due.key,
            !blocked.contains(row.blockedIn)
        else { return }
        let start = versions.count
        do {
            try include(row)
            var index = start
            while index < versions.count {
                try includeNeeds(of: versions[index], createsTargets: createsTargets)
                index += 1
            }
        } catch let wait as Wait {
            for dropped in versions[start...] {
                keys.remove(dropped.key)
                bodies[dropped.key] = nil
                bytes -= dropped.bytes
            }
            versions.removeSubrange(start...)
            guard row.problem != wait.reason else { return }
            row.problem = wait.reason
            try state.save(row)
        }
    }

    private func fits(_ row: VersionRow) -> Bool {
        versions.isEmpty || versions.count < Self.versionsMax && bytes + row.bytes <= Self.bytesMax
    }

    private mutating func include(_ row: VersionRow) throws {
        guard !keys.contains(row.key) else { return }
        guard !blocked.contains(row.blockedIn), fits(row) else {
            throw Wait(reason: "it waits for \(row.title)")
        }
        let body = try state.body(row)
        if let problem = body.flatMap(AttachmentGaps.problem) {
            incomplete[row.key] = (row, problem)
            throw Wait(reason: "it waits for \(row.title)")
        }
        versions.append(row)
        keys.insert(row.key)
        bodies[row.key] = body
        bytes += row.bytes
    }

    private mutating func includeNeeds(of row: VersionRow, createsTargets: Bool) throws {
        guard let body = bodies[row.key] else { return try checkReferrers(of: row) }
        for link in ResourceAddress.all(in: body) {
            if let base = link.base, !state.isLocal(link) {
                guard !externalBases.contains(base),
                    try state.version(of: link.name, after: "") != nil
                else { continue }
                needsOption = true
                throw Wait(
                    reason:
                        "a link under \(base) may mean the source's \(link.name); give that base as --source-alias or --external-base"
                )
            }
            if effort != .reordering, link.name != row.name {
                try checkNotRecreated(link.name, by: row.moment)
            }
            if let named = try state.version(namedBy: link), named.status == .pending {
                guard try state.next(of: link.name)?.key == named.key,
                    !named.isDeletion, try link.takesOwnVersion || needs(named, row.name)
                else { throw Wait(reason: "it waits for \(named.title)") }
                try include(named)
            } else if createsTargets, try !state.head(link.name).exists,
                let next = try state.next(of: link.name),
                !next.isDeletion, fits(next) || effort == .normal
            {
                try include(next)
            }
        }
    }

    /// Whether the version cannot be written before the resource.
    private func needs(_ row: VersionRow, _ name: String) throws -> Bool {
        try row.name == name
            || !state.head(name).exists && state.rows.value("referrer \(name) \(row.key)") != nil
    }

    /// A link that is written too early would make referential integrity refuse the deletion for good.
    private func checkNotRecreated(_ name: String, by moment: Int) throws {
        var isDeleted = false
        _ = try state.rows.first("version \(name) ", from: state.head(name).order + " ") {
            _, json in
            let row = try VersionRow(json)
            if !row.isDeletion, row.moment > moment { return true }
            if !row.isDeletion, isDeleted { throw Wait(reason: "it waits for \(row.title)") }
            isDeleted = row.isDeletion
            return false
        }
    }

    /// After a deletion, referential integrity would refuse the old versions that link to its resource.
    private func checkReferrers(of deletion: VersionRow) throws {
        let isLast = try state.version(of: deletion.name, after: deletion.order) == nil
        guard isLast || effort != .reordering else { return }
        try state.rows.forEach("referrer \(deletion.name) ") { key, _ in
            guard let referrer = try state.version(key), referrer.status == .pending,
                isLast || referrer.moment < deletion.moment && referrer.name != deletion.name
            else { return }
            // An audit record may name the deletion itself, and then waits for it.
            let named = try state.versions(namedIn: state.body(referrer) ?? .null)
            if named.values.contains(where: { $0.key == deletion.key }) { return }
            throw Wait(reason: "the deletion waits for \(referrer.title)")
        }
    }

    /// Each entry holds only if the target has the version that the migration wrote last.
    func entries() throws -> [JSONValue] {
        try versions.map { row in
            let head = try state.head(row.name)
            var request = JSONObject(["method": row.isDeletion ? "DELETE" : "PUT"])
            request["url"] = .string(row.name)
            request[head.exists ? "ifMatch" : "ifNoneMatch"] =
                head.exists ? .string("W/\"\(head.target)\"") : "*"
            guard let body = bodies[row.key] else { return ["request": .object(request)] }
            let named = try state.versions(namedIn: body)
            let resource = MigratedForm.resource(body, row.label, state) { link in
                guard let other = named[link.text] else { return nil }
                if other.status == .written { return other.target }
                return keys.contains(other.key) && link.takesOwnVersion
                    ? ReferenceResolver.ownVersion : nil
            }
            return ["request": .object(request), "resource": resource]
        }
    }
}

extension MigrationState {
    func version(namedBy link: ResourceAddress) throws -> VersionRow? {
        try link.version.flatMap { try version(of: link.name, id: $0) }
    }

    /// By the text of the link.
    func versions(namedIn resource: JSONValue) throws -> [String: VersionRow] {
        try ResourceAddress.all(in: resource).reduce(into: [:]) {
            $0[$1.text] = try version(namedBy: $1)
        }
    }
}
