import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

/// The kinds of write that can change a selection without writing its resources.
struct LinkInterest: WireValue {
    /// Merges, and who holds an NHS number.
    var followsNumbers = false
    /// Restrictions and opt-outs, which merges pass on.
    var followsProtection = false
    var guards: [DerivedGuard] = []
    /// The protection of Binaries.
    var followsBinaries = false
    /// The erasures, and the writes, of the resources in records.
    var followsErasures = false
    var followsWrites = false

    var isEmpty: Bool {
        !followsNumbers && !followsProtection && guards.isEmpty && !followsErasures
    }
}

/// One such write.
struct LinkChange: WireValue {
    var key: Bytes
    /// Microseconds since 1970.
    var time: Int
    /// The ids and NHS numbers of the people whose identity or protection it may have changed.
    var names: [String] = []
    /// It can change what a caller may see, or who is the same person.
    var isOfIdentity = false
    var meetsGuard = false
    var isErasure = false
    /// Of an erased resource.
    var remains: [Resource] = []
    /// The resource with this key has got or lost the mark of an undone merge.
    var isOfMark = false
    /// The keys of the resources that may have entered or left a record, or whose protection has changed.
    var targets: [Bytes] = []
    /// It has entered or left all records, and so may a Binary or Provenance that is filed through it.
    var isOfFiling = false
}

/// Lists a partition's changes of links between two states, or else finds the end of a new span.
struct LinkCall: PartitionCall {
    struct Reply: WireValue {
        /// The base's.
        var partitions: Int
        /// The states that were asked for, as this partition can read them.
        var start = Revision.none
        var end = Revision.none
        var floor = Revision.none
        /// Of the keys between them, apart from cursors, and as far as it was looked for.
        var hasAny = false
        var hasWanted = false
        var changes: [LinkChange] = []
        /// Set if more changes follow.
        var next: VersionPosition?
    }

    static let kind = PartitionCallKind.links
    private static let changesMax: Int = 50_000
    private static let writesMax: Int = 2_000
    private static let markPrefix: Bytes = RecoveryHold.Reason.mergeWrite.keyPrefix()

    /// Set for a call from another base, which reaches only the first partition.
    var forwardTo: Int?
    var before: ChangePoint
    /// nil looks only for a write under `wanted`.
    var after: ChangePoint?
    var wanted: [Bytes] = []
    var interest = LinkInterest()
    var position: VersionPosition?

    func run(on partition: Partition) async throws -> Reply {
        let db: Database = partition.db.asServer(.policyFacts).passingHolds
        if let number = forwardTo {
            var inner: LinkCall = self
            inner.forwardTo = nil
            return try await db.call(inner, in: number)
        }
        return try await partition.withReader { reader in
            var reply = Reply(partitions: db.layout.count, floor: reader.historyFloor)
            let start: RevisionCut = try start(in: partition.number, reader)
            let end: RevisionCut = try (after ?? ChangePoint()).cut(of: partition.number, reader)
            (reply.start, reply.end) = (start.revision, end.revision)
            let last = VersionPosition.first(of: end.lastRevision.next)
            let first: VersionPosition = position ?? .first(of: start.revision.next)
            let log = try reader.changeLog(in: min(first, last)..<last, descending: false)
            guard after != nil else {
                while !reply.hasWanted, let change = try log.next() {
                    if !change.key.starts(with: SubscriptionCursor.prefix) { reply.hasAny = true }
                    reply.hasWanted =
                        wanted.isEmpty
                        ? reply.hasAny : wanted.contains { change.key.starts(with: $0) }
                }
                return (reply, 0)
            }
            let view: SearchView = try partition.caches.makeView(
                reader, policy: .server(.policyFacts), at: nil, limits: db.limits.search,
                zone: db.settings.zone, terms: db.serviceTerms)
            var (changes, writes): (Int, Int) = (0, 0)
            while let change = try log.next() {
                guard changes < Self.changesMax, writes < Self.writesMax else {
                    reply.next = change.position
                    break
                }
                changes += 1
                let revision: Revision = change.position.revision
                guard concerns(change), revision > start.revision(of: change.key),
                    revision <= end.revision(of: change.key)
                else { continue }
                writes += 1
                if let binary: Bytes = Self.binary(protectedBy: change.key) {
                    // Most are written together with their protection, and are then judged anyway.
                    let last = try reader.history(of: binary, limit: 1, before: last.revision).first
                    if last?.modRevision ?? .none <= start.revision(of: binary) {
                        reply.changes.append(
                            LinkChange(key: change.key, time: 0, targets: [binary]))
                    }
                    continue
                }
                if let found = try link(change, in: view) { reply.changes.append(found) }
            }
            return (reply, 0)
        }
    }

    /// A restore or a move may have taken a state away. Followers then search again, and need no earlier change.
    private func start(in number: Int, _ reader: RecordReader) throws -> RevisionCut {
        let (cut, floor) = (try before.cut(of: number, reader), reader.historyFloor)
        let start: Revision = cut.revision
        if let gap = reader.skippedRevisions.gaps.last(where: { start < $0.resumed }),
            start > gap.point || start < floor && floor <= gap.resumed
        {
            return RevisionCut(revision: max(gap.resumed, floor))
        }
        guard start <= reader.revision else { return RevisionCut(revision: reader.revision) }
        guard start.next >= floor else { throw ChangeWalk.erased(from: start.next) }
        // The cut of an older time is the floor too.
        if after != nil, start == floor, floor > .initial, before.revisions[number] == nil,
            !reader.skippedRevisions.gaps.contains(where: { floor <= $0.resumed }),
            let oldest = try reader.changeLog(
                in: .first(of: floor) ..< .first(of: reader.revision.next), descending: false
            ).next(),
            let applied = try reader.version(of: oldest)?.appliedAt.microseconds,
            applied > before.time ?? .max
        {
            throw ChangeWalk.erased(from: floor)
        }
        return cut
    }

    private static func binary(protectedBy key: Bytes) -> Bytes? {
        let prefix: Bytes = BinaryProtection.prefix
        return key.starts(with: prefix) ? Bytes("Binary/".utf8) + key.dropFirst(prefix.count) : nil
    }

    private func concerns(_ change: LoggedChange) -> Bool {
        let key: Bytes = change.key
        if key.starts(with: Self.markPrefix) { return true }
        guard !interest.isEmpty else { return false }
        if interest.followsBinaries, key.starts(with: BinaryProtection.prefix) { return true }
        if interest.followsWrites || interest.followsErasures && change.isExpunge,
            RecordTypes.all.contains(ResourceKey(key)?.type ?? "")
        {
            return true
        }
        return key.starts(with: IdentityRecord.prefix) || key.starts(with: "Patient/".utf8)
            || interest.followsProtection && key.starts(with: "Consent/".utf8)
            || interest.guards.contains { key.starts(with: $0.keyPrefix) }
    }

    private func link(_ change: LoggedChange, in view: SearchView) throws -> LinkChange? {
        guard let version = try view.reader.version(of: change) else { return nil }
        var link = LinkChange(key: change.key, time: Int(clamping: version.timestamp.microseconds))
        if change.key.starts(with: IdentityRecord.prefix) {
            let name = change.key.dropFirst(IdentityRecord.prefix.count)
            (link.names, link.isOfIdentity) = ([String(decoding: name, as: UTF8.self)], true)
            return link
        }
        if let mark = RecoveryHold(key: change.key, value: []) {
            (link.key, link.isOfMark) = (mark.resourceKey, true)
            return link
        }
        guard let key = ResourceKey(change.key) else { return nil }
        let previous: RecordVersion? = try ChangeWalk.versions(before: change, limit: 1, in: view)
            .first
        let (old, new) = (previous.flatMap { Resource(version: $0) }, Resource(version: version))
        let both: [Resource] = [old, new].compactMap(\.self)
        link.isErasure = version.isExpunge
        link.meetsGuard = interest.guards.contains { one in
            change.key.starts(with: one.keyPrefix)
                && (link.isErasure || both.contains { view.mayMeet(one, $0) })
        }
        if link.isErasure { link.remains = try ErasureNote.remains(of: version, in: view.reader) }
        if interest.followsWrites, !link.isErasure {
            let ends: [Set<Bytes>] = [old, new].map {
                Set($0.map { Filing($0.tree).sharedLinks(localTo: nil) }?.map(\.key) ?? [])
            }
            link.isOfFiling =
                old?.mentioned.isEmpty != new?.mentioned.isEmpty || key.type == "Provenance"
            link.targets = Array(
                link.isOfFiling ? ends[0].union(ends[1]) : ends[0].symmetricDifference(ends[1]))
        }
        var names: Set<String> = []
        if key.type == "Patient" {
            func facts(_ patient: Resource?) -> JSONObject {
                IdentityRecord.facts(of: patient?.tree ?? JSONObject())
            }
            let numbers: [Set<String>] = both.map { PatientMentions.numbers(of: $0.tree) }
            link.isOfIdentity = facts(old) != facts(new) || numbers.first != numbers.last
            // Patients who share a number are one person if they have one name and birth date.
            let mayChangeHolder: Bool = ["id", "identifier", "name", "birthDate"].contains {
                old?.tree[$0] != new?.tree[$0]
            }
            if link.isOfIdentity || link.isErasure || interest.followsNumbers && mayChangeHolder {
                names = Set([key.id] + numbers.joined())
                names.formUnion(both.compactMap { PatientIdentity.successor(of: $0.tree) })
            }
        } else if key.type == "Consent", interest.followsProtection {
            names = Set((both + link.remains).flatMap(\.mentioned))
            link.isOfIdentity = true
        }
        link.names = names.sorted()
        let isFollowed: Bool = link.isErasure || link.isOfFiling || !link.targets.isEmpty
        return link.meetsGuard || !names.isEmpty || isFollowed ? link : nil
    }
}

/// An `IdentityCall` about an earlier state.
struct PastIdentityCall: PartitionCall {
    static let kind = PartitionCallKind.pastIdentities

    var numbers: [String]
    var point: ChangePoint

    func run(on partition: Partition) async throws -> RegistryReads.Known {
        try await ViewRunner(partition.db.passingHolds, at: point.snapshot).run(ViewOptions()) {
            view in
            try numbers.reduce(into: RegistryReads.Known()) { known, number in
                var identity: PatientIdentity? = try view.patientRecords.identity(ofPatient: number)
                identity?.versions = []
                known[number] = .some(identity)
            }
        }.value
    }
}

extension Resource {
    /// nil for a deletion, and for damaged content.
    convenience init?(version: RecordVersion, charge: Charge? = nil) {
        guard let record = version.content, record.matchesChecksum else { return nil }
        self.init(record, position: version.position, charge: charge)
    }

    /// The same, with its memory charged to the view's request.
    convenience init?(version: RecordVersion, in view: SearchView) throws {
        self.init(version: version, charge: try version.content.flatMap(view.charge(for:)))
    }
}

extension LinkInterest {
    func write(to wire: inout ByteWriter) {
        wire.put(followsNumbers, followsProtection, guards)
        wire.put(followsBinaries, followsErasures, followsWrites)
    }

    init(from wire: inout ByteReader) throws {
        self.init()
        (followsNumbers, followsProtection, guards) = try (wire.take(), wire.take(), wire.take())
        (followsBinaries, followsErasures) = try (wire.take(), wire.take())
        followsWrites = try wire.take()
    }
}

extension LinkChange {
    func write(to wire: inout ByteWriter) {
        wire.put(key, time, names, isOfIdentity, meetsGuard, isErasure)
        wire.put(remains.map(\.record.value), isOfMark, targets, isOfFiling)
    }

    init(from wire: inout ByteReader) throws {
        self.init(key: try wire.take(), time: try wire.take(), names: try wire.take())
        (isOfIdentity, meetsGuard, isErasure) = try (wire.take(), wire.take(), wire.take())
        let marker = RecordVersion(
            key: key, modRevision: .initial, subRevision: 0,
            timestamp: HybridTimestamp(microseconds: UInt64(clamping: time)), kind: .deletion)
        for text in try wire.take() as [Bytes] {
            guard let tree = try JSONParser.parse(text).object,
                let resource = Resource(remains: tree, of: marker)
            else { throw wire.invalid }
            remains.append(resource)
        }
        (isOfMark, targets, isOfFiling) = try (wire.take(), wire.take(), wire.take())
    }
}

extension LinkCall {
    func write(to wire: inout ByteWriter) {
        wire.put(forwardTo, before, after, wanted, interest, position)
    }

    init(from wire: inout ByteReader) throws {
        self.init(
            forwardTo: try wire.takeOptional(), before: try wire.take(),
            after: try wire.takeOptional(), wanted: try wire.take(), interest: try wire.take(),
            position: try wire.takeOptional())
    }
}

extension LinkCall.Reply {
    func write(to wire: inout ByteWriter) {
        wire.put(partitions, start, end, floor, hasAny, hasWanted, changes, next)
    }

    init(from wire: inout ByteReader) throws {
        self.init(partitions: try wire.take())
        (start, end, floor) = try (wire.take(), wire.take(), wire.take())
        (hasAny, hasWanted, changes) = try (wire.take(), wire.take(), wire.take())
        next = try wire.takeOptional()
    }
}

extension PastIdentityCall {
    func write(to wire: inout ByteWriter) { wire.put(numbers, point) }

    init(from wire: inout ByteReader) throws {
        self.init(numbers: try wire.take(), point: try wire.take())
    }
}
