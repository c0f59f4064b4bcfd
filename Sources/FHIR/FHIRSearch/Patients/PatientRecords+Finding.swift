import FHIRCore
import FHIRPath
import FHIRSchema
import FHIRValidation
import JSON
import Primitives
import RecordModel
import RecordStore

/// Finds the resources of a record through the index, at a cost in proportion to that record.
extension PatientRecords {
    /// An attachment with more referrers is common material, such as a leaflet.
    private static let referrersMax = 100
    private static let linkTerms: TermRange = .prefix([Term.anyReference])
    private static let attachmentPrefixes: [Bytes] = RecordTypes.attachments.map {
        Bytes("\($0)/".utf8)
    }

    package enum Extent: Sendable {
        /// The resources that refer to the patient themselves.
        case direct
        /// Also a Binary or Provenance that refers to one of those. A patient may write these.
        case filed
        /// Also the shared resources that the record refers to.
        case whole
    }

    /// Membership of a type's resources in the records of some patients.
    ///
    /// - Returns: nil if a record cannot hold the type.
    package func criterion(_ extent: Extent, _ ids: Set<String>?, of type: String) -> Criterion? {
        guard (extent == .whole ? RecordTypes.all : RecordTypes.filed).contains(type),
            extent != .direct || type != "Binary"
        else { return nil }
        if type == "Patient" {
            return ids.map { .keys(Set($0.map { LocalReference(type: type, id: $0).key })) }
                ?? Criterion(matches: { _ in true }, time: { _ in true })
        }
        let plain = Criterion(matches: { [unowned self] subject in
            switch extent {
            case .direct: try isFiledDirectly(subject.node, under: ids)
            case .filed: try isFiled(subject.node, under: ids)
            case .whole: try contains(subject.node, ids)
            }
        })
        guard let ids, ids.count <= view.limits.innerMatchesMax else { return plain }
        var criterion = plain
        criterion.locate = { [unowned self] in
            var located = plain
            let isDependent: Bool = type == "Binary" || type == "Provenance"
            if extent == .whole ? RecordTypes.isLinked(type) : extent == .filed && isDependent {
                located.keys = try candidates(of: type, for: ids)
            } else {
                located.filters = try filters(of: type, for: ids)
            }
            return located
        }
        return criterion
    }

    /// The same for one patient and the records that are merged with theirs, which are looked up only when needed.
    func criterion(_ extent: Extent, linkedTo id: String, of type: String) -> Criterion? {
        guard let own = criterion(extent, [id], of: type) else { return nil }
        let merged: () throws -> Criterion? = { [unowned self] in
            let ids = try linked(to: id)
            return ids.count == 1 ? nil : criterion(extent, ids, of: type)
        }
        return Criterion(
            matches: { try own.matches($0) || merged()?.matches($0) == true },
            locate: { try (merged() ?? own).located() })
    }

    private func filters(of type: String, for ids: Set<String>) throws -> [TermFilter] {
        func filters(_ parameter: Parameter, isSubject: Bool) throws -> [TermFilter] {
            var parser = view.parser(parameter)
            parser.bases = bases
            let literal = ValueTest.any(
                of: ids.map {
                    let patient = LocalReference(type: "Patient", id: $0)
                    return base.isEmpty ? parser.relative(patient) : parser.local(patient)
                })
            var tests: [ValueTest] = [isSubject ? literal : literal.inexact]
            // Looking up the numbers takes several reads for each patient.
            if try ids.count <= 1 || mayNameByNumber(parser) {
                tests.append(try numberTest(parser, ids))
            }
            return ValueTest.any(of: tests).filters ?? []
        }
        return try RecordTypes.subjects(of: type).flatMap { try filters($0, isSubject: true) }
            + RecordTypes.participants(of: type).flatMap { try filters($0, isSubject: false) }
    }

    /// nil if the records are too large to walk in one request. All resources of the type are examined then.
    private func candidates(of type: String, for ids: Set<String>) throws -> Set<Bytes>? {
        let prefix = Bytes("\(type)/".utf8)
        // These include the resources that have changed since the view's revision.
        var keys = Set(try view.unindexedWithoutOutline(prefix: prefix).map(\.key))
        for id in ids.sorted() {
            guard view.work <= view.limits.workMax / 2 else { return nil }
            keys.formUnion(try candidates(of: type, for: id))
        }
        return keys
    }

    /// The resources of a linked type that may be in the patient's record now.
    private func candidates(of type: String, for id: String) throws -> Set<Bytes> {
        if let found = try walkElsewhere(type, id) { return found }
        let prefix = Bytes("\(type)/".utf8)
        guard try view.mayHave(type) else { return [] }
        var keys = Set(try filed(under: id).map(\.key))
        if type == "Binary" || type == "Provenance" { keys.formUnion(try dependents(of: id)) }
        if RecordTypes.attachments.contains(type) {
            keys.formUnion(try lentKeys(of: id))
        } else if RecordTypes.shared.contains(type) {
            keys.formUnion(try namedKeys(of: id))
        }
        if type == "Binary" { keys.formUnion(try attachedBinaries(of: id)) }
        return keys.filter { $0.starts(with: prefix) }
    }

    /// For an export: the keys of the resources of a type that are in a patient's record without referring to the
    /// patient themselves. They still have to pass `isLinked`.
    package func linkedKeys(of type: String, for id: String) throws -> [Bytes] {
        try candidates(of: type, for: id).sorted { $0.lexicographicallyPrecedes($1) }
    }

    /// Whether a resource among the patient's `linkedKeys` is in the record, and not directly in any of those of `ids`.
    package func isLinked(_ resource: Resource, to id: String, among ids: Set<String>) throws
        -> Bool
    {
        let node = resource.node
        guard try !isFiledDirectly(node, under: ids) else { return false }
        // The walk has shown that the record refers to it, which saves another walk in each chunk.
        let isNamed = RecordTypes.shared.subtracting(RecordTypes.attachments).contains(
            node.type.name)
        return try isNamed ? isShareable(node, with: [id]) : contains(node, [id])
    }

    // MARK: Walking one record

    /// - Parameter type: a linked one, for its candidates; nil for `namedKeys`.
    package func keys(of type: String?, for id: String) throws -> Set<Bytes> {
        try type.map { try candidates(of: $0, for: id) } ?? namedKeys(of: id)
    }

    /// Leaves the walk to the patient's partition, which saves copying the record. nil if that is the view's own.
    private func walkElsewhere(_ type: String?, _ id: String) throws -> Set<Bytes>? {
        guard let home = view.partitions?.layout.home(of: id), home != view.partitions?.own else {
            return nil
        }
        return Set(try view.ask(home, .walk(patient: id, type: type, base: base))?.keys ?? [])
    }

    /// The resources that refer to the patient themselves.
    private func filed(under id: String) throws -> [Hit] {
        if let known = filedByPatient[id] { return known }
        let hits: [Hit] = try filed(under: id, types: RecordTypes.filed)
        filedByPatient[id] = hits
        return hits
    }

    private func filed(under id: String, types: Set<String>) throws -> [Hit] {
        if let known: [Hit] = filedByPatient[id] {
            return known.filter { types.contains(ResourceKey($0.key)?.type ?? "") }
        }
        return try newest { view in
            try types.sorted().flatMap { type -> [Hit] in
                guard try view.mayHave(type),
                    let criterion = criterion(.direct, [id], of: type),
                    var selection = try view.selection(type, [criterion])
                else { return [] }
                // Otherwise each record that is walked in a past state would test all that has changed since.
                if !view.isCurrent {
                    selection.unindexed = try view.unindexed(
                        prefix: Bytes("\(type)/".utf8),
                        naming: claimedNumbers(of: id).union([id]).map(SearchView.patientKey),
                        having: criterion.clauses)
                }
                var hits: [Hit] = []
                try view.visitAll(selection, streams: false) {
                    hits.append($0)
                    return true
                }
                return hits
            }
        }
    }

    /// The Binaries that the patient's documents link to in any form, of which the index has only the plain ones.
    private func attachedBinaries(of id: String) throws -> Set<Bytes> {
        if let known: Set<Bytes> = attachedByPatient[id] { return known }
        let names: [String] = [view.mount] + (view.formerBase.map { [$0.name] } ?? [])
        let local: [String] = bases + view.otherBases + names.map { "/" + $0 }
        var keys: Set<Bytes> = []
        for hit in try filed(under: id, types: RecordTypes.documents) {
            let resource: Resource = try newest { try hit.resource(in: $0) }
            let links: [ResourceURL] = ReferenceResolver.links(in: resource.node.json)
                .compactMap { ResourceURL($0.text) }
                .filter { $0.type == "Binary" && $0.isLocal(to: local) }
            if !links.isEmpty, try lendsAttachments(resource.node, to: [id]) {
                keys.formUnion(links.map(\.key))
            }
        }
        attachedByPatient[id] = keys
        return keys
    }

    /// Whether the Binary is among the `attachedBinaries` of one of the patients. Its stored protection says whose
    /// documents are worth reading. It cannot decide, because it still names the patient of a misfiled letter.
    func isAttached(binary id: String, to ids: Set<String>?) throws -> Bool {
        let stored = try BinaryProtection(newest { try $0.record(BinaryProtection.key(id)) })
        if stored.isWidelyShared, ids == nil { return true }
        var named: Set<String> = stored.isWidelyShared ? ids ?? [] : stored.subjects
        for name in stored.subjects where !stored.isWidelyShared && NHSNumber.isValid(name) {
            named.formUnion(try holders(of: name))
        }
        let key: Bytes = LocalReference(type: "Binary", id: id).key
        return try named.intersection(ids ?? named).sorted().contains {
            try attachedBinaries(of: $0).contains(key)
        }
    }

    /// The Binaries and Provenances that may refer to the patient or to one of their resources.
    private func dependents(of id: String) throws -> Set<Bytes> {
        if let known = dependentsByPatient[id] { return known }
        let own = try filed(under: id)
        let patients = try numbers(of: id).union([id]).map {
            LocalReference(type: "Patient", id: $0).key
        }
        let dependents: Set<Bytes> = try dependents(of: own.map(\.key) + patients, besides: own)
        dependentsByPatient[id] = dependents
        return dependents
    }

    /// The Binaries and Provenances that may refer to one of the keys.
    func dependents(of targets: [Bytes], besides known: [Hit] = []) throws -> Set<Bytes> {
        let prefixes = ["Binary/", "Provenance/"].map { Bytes($0.utf8) }
        let keys: [Bytes] = try newest { view in
            var (positions, foreign): (Set<VersionPosition>, [Bytes]) = ([], [])
            for key in Set(targets) {
                foreign += try view.foreignDependents(of: key)
                positions.formUnion(try view.positions(linkingTo: key, limit: .max))
            }
            positions.subtract(known.map(\.position))
            try view.charge(positions.count * SearchLimits.entryWork)
            let indexed: [Bytes] = try positions.map { try view.reader.derivedEntry(at: $0).key }
            return try foreign + indexed
                + prefixes.flatMap { try view.unindexed(prefix: $0, naming: targets).map(\.key) }
        }
        return Set(keys.filter { key in prefixes.contains { key.starts(with: $0) } })
    }

    /// The shared resources that the record refers to, directly or through other shared resources. Attachments are not
    /// read, so they may be missing or someone else's.
    func namedKeys(of id: String) throws -> Set<Bytes> {
        if let known = try namedByPatient[id] ?? walkElsewhere(nil, id) { return known }
        func type(_ key: Bytes) -> String { ResourceKey(key)?.type ?? "" }
        let keys = try newest { view in
            var named: Set<Bytes> = try lentKeys(of: id)
            var pending: Set<Bytes> = []
            for hit in try filed(under: id) { pending.formUnion(try targets(of: hit, in: view)) }
            for key in try provenances(linkedTo: id) {
                pending.formUnion(
                    try current(key).map { localTargets(in: $0.node.json) }?.map(\.key) ?? [])
            }
            var seen = pending
            while let key = pending.popFirst() {
                guard RecordTypes.shared.contains(type(key)),
                    !RecordTypes.attachments.contains(type(key))
                else { continue }
                guard let resource = try current(key) else {
                    // In a past state it may have been erased since, and its removal is then reported.
                    if try view.lastVersion(of: key) == nil { named.insert(key) }
                    continue
                }
                guard try isShareable(resource.node, with: [id]) else { continue }
                named.insert(key)
                pending.formUnion(
                    localTargets(in: resource.node.json).map(\.key).filter {
                        seen.insert($0).inserted
                    })
            }
            return named
        }
        namedByPatient[id] = keys
        return keys
    }

    /// The attachments among `namedKeys`. No shared resource leads to one, so none is read.
    private func lentKeys(of id: String) throws -> Set<Bytes> {
        if let known: Set<Bytes> = lentByPatient[id] { return known }
        let keys: Set<Bytes> = try newest { view in
            var lent: Set<Bytes> = []
            for hit in try filed(under: id) {
                let own: [Bytes] = try targets(of: hit, in: view).filter { key in
                    Self.attachmentPrefixes.contains { key.starts(with: $0) }
                }
                if !own.isEmpty, try lendsAttachments(hit.resource(in: view).node, to: [id]) {
                    lent.formUnion(own)
                }
            }
            return lent
        }
        lentByPatient[id] = keys
        return keys
    }

    /// The Provenances that are filed under the patient through their targets.
    private func provenances(linkedTo id: String) throws -> [Bytes] {
        let direct = try filed(under: id).map(\.key)
        return try candidates(of: "Provenance", for: id).subtracting(direct).filter {
            try current($0).map { try isFiled($0.node, under: [id]) } ?? false
        }
    }

    /// The keys that a resource links to. Its index entry lists them, unless some are absolute URLs or attachments.
    private func targets(of hit: Hit, in view: SearchView) throws -> [Bytes] {
        if let terms = hit.entry?.terms(in: Self.linkTerms),
            !terms.contains(where: { $0.starts(with: ResourceLink.termPrefix) })
        {
            return terms.map { Bytes($0.dropFirst()) }
        }
        return localTargets(in: try hit.resource(in: view).node.json).map(\.key)
    }

    // MARK: Walking backwards

    /// The resources that link to a key; nil if they are too many.
    ///
    /// - Parameter anyBase: absolute links to other servers count too.
    package func referrers(of key: Bytes, anyBase: Bool = false) throws -> [Resource]? {
        var found: [Resource] = []
        let isComplete = try forEachReferrer(of: key, anyBase: anyBase) {
            found.append($0)
            return true
        }
        return isComplete ? found : nil
    }

    /// True also if the index cannot tell yet, or a damaged resource may be one.
    func mayHaveReferrers(_ key: Bytes) throws -> Bool {
        do {
            return try !forEachReferrer(of: key, anyBase: true) { _ in false }
        } catch let error as SearchError where [.indexing, .damaged].contains(error.kind) {
            return true
        }
    }

    /// Whether some patient's record refers to a shared resource. Where that is too costly to tell, it is assumed.
    func isNamedByAnyRecord(_ key: Bytes) throws -> Bool {
        var (pending, seen) = ([key], Set([key]))
        while let next = pending.popLast() {
            let isComplete: Bool
            do {
                isComplete = try forEachReferrer(of: next) { referrer in
                    if try isFiled(referrer.node, under: nil) { return false }
                    if RecordTypes.shared.contains(referrer.key.type),
                        seen.insert(referrer.record.key).inserted
                    {
                        pending.append(referrer.record.key)
                    }
                    return true
                }
            } catch let error as SearchError where error.kind == .indexing {
                return true
            }
            guard isComplete, seen.count <= Self.referrersMax else { return true }
        }
        return false
    }

    /// - Returns: false if `body` did, or if the referrers are too many to begin.
    private func forEachReferrer(
        of key: Bytes, anyBase: Bool = false, _ body: (Resource) throws -> Bool
    ) throws -> Bool {
        try newest { view in
            func visit(_ hit: Hit) throws -> Bool {
                let resource = try hit.resource(in: view)
                let links = ResourceLink.all(in: resource.node.json).contains {
                    $0.target.key == key && (anyBase || $0.isLocal(to: bases))
                }
                return try !links || body(resource)
            }
            return try forEachPossibleReferrer(
                of: key, in: view,
                indexed: { try visit(Hit(view.reader.derivedEntry(at: $0), at: $0)) }, other: visit)
        }
    }

    /// Visits the resources that may link to a key.
    ///
    /// - Returns: false if a closure did, or if the resources are too many.
    func forEachPossibleReferrer(
        of key: Bytes, in view: SearchView, indexed: (VersionPosition) throws -> Bool,
        other: (Hit) throws -> Bool
    ) throws -> Bool {
        let positions = try view.positions(linkingTo: key, limit: Self.referrersMax + 1)
        guard positions.count <= Self.referrersMax, try positions.allSatisfy(indexed),
            try view.unindexed(prefix: [], naming: [key]).allSatisfy(other),
            let foreign = try view.foreignResources(
                .linking(key, types: [], limit: Self.referrersMax),
                in: view.holders(linkingTo: key))
        else { return false }
        return try positions.count + foreign.count <= Self.referrersMax
            && foreign.allSatisfy { try other(Hit($0, in: view)) }
    }
}

extension SearchView {
    fileprivate func mayHave(_ type: String) throws -> Bool {
        try !traits.isAllLocal
            || !reader.keys(in: .prefix(Bytes("\(type)/".utf8)), limit: 1).isEmpty
    }

    /// Those of the `unindexed` resources that link to one of the keys, or mention one of those Patients.
    ///
    /// - Parameter given: decides on the resources with an outline; nil for a link to one of the keys.
    func unindexed(prefix: Bytes, naming keys: [Bytes], having given: [[TermRange]]? = nil) throws
        -> [Hit]
    {
        let all: [Hit] = try unindexedWithoutOutline(prefix: prefix)
        let large: [Hit] =
            try flaws == nil
            ? [] : flawed(prefix: prefix, having: given ?? clauses(linkingTo: keys))
        guard !all.isEmpty else { return large }
        if unindexedByTarget[prefix] == nil {
            var index: [Bytes: [Hit]] = [:]
            for hit in all {
                let stored: Resource = try hit.stored(in: self)
                let mentions = PatientMentions(in: stored.tree)
                let targets = Set(ResourceLink.all(in: stored.node.json).map(\.target.key))
                for key in targets.union(mentions.ids.union(mentions.numbers).map(Self.patientKey))
                {
                    index[key, default: []].append(hit)
                }
            }
            unindexedByTarget[prefix] = index
        }
        var seen: Set<Bytes> = []
        return large
            + keys.flatMap { unindexedByTarget[prefix]?[$0] ?? [] }.filter {
                seen.insert($0.key).inserted
            }
    }

    /// The Binaries and Provenances in other partitions that may be filed through the key.
    func foreignDependents(of key: Bytes) throws -> [Bytes] {
        guard let id = ResourceKey(key)?.id else { return [] }
        let types = ["Binary", "Provenance"]
        return try holders(named: [id], of: types).filter { $0 != partitions?.own }.flatMap {
            partition -> [Bytes] in
            let reply = try ask(partition, .linking(key, types: types, limit: limits.foreignMax))
            guard reply?.isTooLarge != true else { throw Self.tooManyForeign }
            return reply?.keys ?? []
        }
    }

    /// An indexed resource that links to the key has one of these.
    func terms(linkingTo key: Bytes) -> [Bytes] {
        [Term.referring(to: key), ResourceLink.term(key)]
    }

    func clauses(linkingTo keys: [Bytes]) -> [[TermRange]] {
        [keys.flatMap(terms(linkingTo:)).map(TermRange.exact)]
    }

    /// The indexed resources that may link to a key, up to `limit` for each kind of link.
    func positions(linkingTo key: Bytes, limit: Int) throws -> Set<VersionPosition> {
        try watch(linksTo: key)
        guard isIndexed else { return [] }
        var found: Set<VersionPosition> = []
        for term in terms(linkingTo: key) {
            try charge(SearchLimits.entryWork)
            let cursor = try reader.postings(of: term, in: positions, descending: false)
            var count = 0
            while count < limit, let position = try cursor.next() {
                try charge(steps: 1)
                found.insert(position)
                count += 1
            }
        }
        return found
    }
}
