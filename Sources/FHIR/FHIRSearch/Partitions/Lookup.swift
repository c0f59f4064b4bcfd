import FHIRCore
import FHIRPath
import JSON
import Primitives
import RecordModel
import RecordStore

/// A read of one partition on behalf of a view elsewhere. It is not confined: that view tests what comes back.
package enum Lookup: Hashable, Sendable {
    /// The live version.
    case record(Bytes)
    /// The same, followed by the first Bundle that it refers to if the partition has that.
    case recordAndBundle(Bytes)
    /// The last version, which may be a deletion.
    case version(Bytes, before: Revision?)
    /// The `PromisedVersion` with this number.
    case promised(Bytes, Revision)
    case markers(name: String)
    /// The present recovery holds on a key.
    case holds(Bytes)
    /// `ServerRecords`.
    case serverRecords(prefix: Bytes?, limit: Int)
    /// At least the resources that have a term in one range of each clause.
    case candidates(type: String, clauses: [[TermRange]], limit: Int)
    /// At least the resources that link to a key. With types, only the keys of those types.
    case linking(Bytes, types: [String], limit: Int)
    /// The first resources that have a relative reference to a key.
    case referrers(Bytes, limit: Int)
    case patients(identifier: String)
    /// A resource for each distinct value of `_tag`, `_security` or `_profile`.
    case labelled(type: String, code: String)
    /// The keys that a walk of a patient's record finds: `PatientRecords.keys(of:for:)`. It runs in the patient's
    /// partition, and may need lookups of its own.
    case walk(patient: String, type: String?, base: String)

    package struct Reply: Sendable {
        package var versions: [RecordVersion] = []
        package var keys: [Bytes] = []
        /// Other partitions to ask, by resource type. The empty type stands for all.
        package var elsewhere: [String: [Int]] = [:]
        /// There are more resources than the limit, and at most a sample is returned.
        package var isTooLarge = false

        package init() {}
    }

    static let replyBytesMax = 32 << 20
    static let sampleCount = 2

    /// - Parameter view: gives a view of this partition alone, in that state.
    package func reply(
        from state: PartitionState, _ layout: PartitionLayout,
        view: () throws -> SearchView
    ) throws -> Reply {
        var reply = Reply()
        let reader = state.newest
        defer { if !isOfDirectory(reply) { state.reading?.hasContent = true } }
        switch self {
        case .record(let key):
            let found = try state.record(key)
            reply.versions =
                found.map { [RecordVersion($0.record, subRevision: $0.position.subRevision)] } ?? []
            if found == nil { reply.elsewhere[""] = try Self.holders(of: key, reader, layout) }
            reply.restoreTime = reader.restoreTime
            if key.starts(with: IdentityRecord.prefix) {
                reply.hasAllIdentities = try IdentityRecord.areComplete(in: state.reader)
            }
        case .serverRecords(let prefix, let limit):
            return try ServerRecords(prefix, limit: limit, state.reader, at: state.revision).reply
        case .holds(let key):
            reply.versions = try reader.holdRecords(on: key).map {
                RecordVersion($0, subRevision: 0)
            }
        case .recordAndBundle(let key):
            reply = try Lookup.record(key).reply(from: state, layout, view: view)
            if let bundle = reply.versions.first?.content.flatMap(Self.firstBundle) {
                reply.versions += try Lookup.record(bundle).reply(
                    from: state, layout, view: view
                ).versions
            }
        case .version(let key, let before):
            if before == nil { try state.checkNoLaterWrite(to: key) }
            reply.versions =
                try state.present.lastVersion(of: key, before: before).map { [$0] } ?? []
            state.depend(on: reply.versions.first?.timestamp.microseconds ?? 0)
            if reply.versions.isEmpty {
                reply.elsewhere[""] = try Self.holders(of: key, reader, layout)
            }
        case .promised(let key, let number):
            reply.versions =
                try PromisedVersion.find(key, number, in: state.present).map { [$0] } ?? []
            state.depend(on: reply.versions.first?.timestamp.microseconds ?? 0)
        case .markers(let name):
            if try !PartitionLayout.hasCompleteDirectory(reader) {
                reply.elsewhere[""] = Array(layout.all)
            }
            let prefix = PartitionLayout.markerPrefix(name)
            for key in try reader.keys(
                in: .prefix(prefix), limit: ResourceType.all.count * layout.count)
            {
                let parts = key.dropFirst(prefix.count).split(separator: UInt8(ascii: "/"))
                reply.elsewhere[String(decoding: parts.first ?? [], as: UTF8.self), default: []]
                    .append(try layout.partition(named: parts.last ?? []))
            }
        case .candidates(let type, let clauses, let limit):
            return try view().candidates(type, clauses, limit: limit)
        case .linking(let key, let types, let limit):
            let view = try view()
            let hits = try view.ownHits(linkingTo: key, types: types, limit: limit)
            guard let hits, !types.isEmpty else { return try view.reply(with: hits) }
            reply.keys = hits.map(\.key)
        case .walk: break
        case .referrers(let key, let limit):
            let view = try view()
            return try view.reply(with: view.referrers(of: key, limit: limit))
        case .patients(let identifier):
            let view = try view()
            defer { withExtendedLifetime(view) {} }
            reply.versions = try view.patientRecords.patients(withIdentifier: identifier).map(
                \.version)
        case .labelled(let type, let code):
            try view().forEachLabelled(code, of: type) { reply.versions.append($0.version) }
        }
        return reply
    }

    private func isOfDirectory(_ reply: Reply) -> Bool {
        switch self {
        case .markers, .holds: true
        default: reply.elsewhere[""]?.isEmpty == false
        }
    }

    /// Searches the text without parsing it. A wrong guess only costs the caller another lookup.
    private static func firstBundle(in record: Record) -> Bytes? {
        record.value.firstRange(of: Bytes(#""reference":"Bundle/"#.utf8)).map { found in
            Bytes("Bundle/".utf8)
                + record.value[found.upperBound...].prefix(ResourceID.charactersMax).prefix {
                    $0 != UInt8(ascii: "\"")
                }
        }
    }

    /// For a key that was not found: the other partitions that may have it.
    package static func holders(of key: Bytes, _ reader: RecordReader, _ layout: PartitionLayout)
        throws -> [Int]
    {
        guard !layout.directory(of: key).isFixed else { return [] }
        if let claim = try reader.record(PartitionLayout.claimKey(key)) {
            return [try layout.partition(named: claim.value[...])]
        }
        return try PartitionLayout.hasCompleteDirectory(reader) ? [] : Array(layout.all)
    }
}

extension PartitionLayout {
    /// Reads the number in a claim or marker.
    package func partition(named text: ArraySlice<UInt8>) throws(SearchError) -> Int {
        guard let number = Int(String(decoding: text, as: UTF8.self)), all.contains(number) else {
            throw SearchError(
                .damaged, "The base's directory names a partition that does not exist")
        }
        return number
    }
}

extension Resource {
    package var version: RecordVersion { RecordVersion(record, subRevision: position.subRevision) }

    func links(to key: Bytes) -> Bool {
        IndexDefinition.referencedKeys(in: node.json).contains(key)
            || ResourceLink.terms(of: node.json).contains(ResourceLink.term(key))
    }
}

extension SearchView {
    fileprivate func candidates(_ type: String, _ clauses: [[TermRange]], limit: Int) throws
        -> Lookup.Reply
    {
        let usable = clauses.filter { $0.allSatisfy(hasTerms) }
        let criteria: [Criterion] = usable.map { ranges in
            Criterion(
                matches: { [self] in
                    terms(of: $0)?.contains { term in ranges.contains { $0.contains(term) } }
                        ?? true
                }, filters: ranges.map { TermFilter(range: $0, isExact: true) })
        }
        let found: Found = try find(type, criteria, limit: limit + 1)
        if found.hits.count <= limit, found.stoppedAt == nil { return try reply(with: found.hits) }
        guard usable.count == clauses.count else {
            throw SearchError(
                .indexing,
                "This search needs a parameter that is being indexed. GET $reindex shows the progress"
            )
        }
        var sample = try reply(with: Array(found.hits.prefix(Lookup.sampleCount)))
        sample.isTooLarge = true
        return sample
    }

    /// Of a resource that the index lacks; nil if they cannot be computed.
    private func terms(of subject: Subject) -> [Bytes]? {
        guard let key = subject.key else { return nil }
        let version = key + Term.bytes(subject.microseconds ?? 0)
        let computed =
            computedTerms[version] ?? definition?.terms(of: subject.node.json.object, key: key)
        computedTerms[version] = computed
        return computed?.terms
    }

    /// Another view's guard, without the clauses that this partition's index cannot test.
    package func widened(_ given: DerivedGuard) -> DerivedGuard {
        DerivedGuard(
            keyPrefix: given.keyPrefix, clauses: given.clauses.filter { $0.allSatisfy(hasTerms) },
            since: given.since)
    }

    /// Each partition builds its index by itself, so it may lack the terms that another view expects.
    private func hasTerms(in range: TermRange) -> Bool {
        if definition?.unindexed.contains(range) == true
            || returningParameters?.contains(range) == true
        {
            return false
        }
        let term = range.lower
        guard term.count > 2 else { return true }
        let isCustom = term[1] == Term.customOrdinal
        if isCustom,
            indexed?.contains(where: { term.dropFirst(2).starts(with: Term.bytes($0)) }) != true
        {
            return false
        }
        let tag: UInt8? = term.dropFirst(isCustom ? 10 : 2).first
        return hasLocalDateTerms || !Term.dateTags.contains { $0.tag.rawValue == tag }
    }

    /// nil if they are more than the limit.
    fileprivate func ownHits(linkingTo key: Bytes, types: [String], limit: Int) throws -> [Hit]? {
        let found = try positions(linkingTo: key, limit: types.isEmpty ? limit + 1 : .max)
        try charge(found.count * SearchLimits.entryWork)
        let hits: [Hit] = try found.map { Hit(try reader.derivedEntry(at: $0), at: $0) }.filter {
            types.isEmpty || types.contains(ResourceKey($0.key)?.type ?? "")
        }
        guard hits.count <= limit else { return nil }
        let prefixes: [Bytes] = types.isEmpty ? [[]] : types.map { Bytes("\($0)/".utf8) }
        return try hits
            + prefixes.flatMap { try unindexed(prefix: $0, having: clauses(linkingTo: [key])) }
            .filter {
                try $0.resource(in: self).links(to: key)
            }
    }

    /// - Parameter hits: nil if they are too many.
    fileprivate func reply(with hits: [Hit]?) throws -> Lookup.Reply {
        var (reply, bytes) = (Lookup.Reply(), 0)
        for hit in hits ?? [] where bytes <= Lookup.replyBytesMax {
            let resource = try hit.resource(in: self)
            reply.versions.append(resource.version)
            bytes += resource.record.value.count
        }
        if hits == nil || bytes > Lookup.replyBytesMax {
            (reply.versions, reply.isTooLarge) = ([], true)
        }
        return reply
    }
}
