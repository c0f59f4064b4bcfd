import FHIRCore
import FHIRSchema
import JSON
import Primitives
import RecordModel
import RecordStore

/// The resources at one revision, for the duration of one request. It counts the work that is done on them.
///
/// The index describes the newest versions only. A view adds the resources that the index lacks: those that have been
/// replaced or deleted since its revision, and those that are not indexed yet.
package final class SearchView {
    /// nil for a view that reaches every partition by lookups.
    let ownReader: RecordReader?
    /// In a partitioned base, it reads one partition only.
    package var reader: RecordReader {
        get throws {
            guard let ownReader else {
                throw SearchError(
                    .unsupported, "This request is not supported in a partitioned base")
            }
            return ownReader
        }
    }
    /// nil in a plain base.
    package internal(set) var partitions: PartitionReads?
    /// Of the view's own partition; nil in a plain base.
    package internal(set) var state: PartitionState?
    /// nil unless every partition runs the search.
    package var joins: Joins?
    /// Lookups disregard the revisions of earlier pages.
    var readsNewest = false
    package let revision: Revision
    /// `revision`, with the late revisions above it that the view shows.
    package let cut: RevisionCut
    package let limits: SearchLimits
    /// Of `ownReader`.
    package let memo: StateMemo?
    /// Whether `ownReader` shows exactly the applied entries: it has no cut, and meets no prepared write.
    let readsAppliedState: Bool
    /// Whether its own records have not changed since its revision.
    let isCurrent: Bool
    package var indexState: DerivedIndexState? { memo?.indexState }
    package let definition: IndexDefinition?
    package let serviceTerms: ServiceTerms
    /// The server's base URL.
    package var base = ""
    /// The base's URLs at the cluster's other members.
    package var otherBases: [String] = []
    package var formerBase: FormerBase?
    /// The base's name, which is its path at the server.
    package var mount: String = ""
    /// For the prefix `ap`, in microseconds since 1970.
    package var now: Int64 = 0
    package var terminology: (any ViewTerminology)?
    /// The number of its criteria's judges that use a terminology release.
    var releaseJudges: Int = 0
    /// From the view's `ViewPolicy`, like the next two. nil shows all resources.
    package internal(set) var confinement: Confinement?
    package internal(set) var screen: Screen?
    /// nil if no recovery hold can affect the view.
    package internal(set) var holdReads: HoldReads?
    /// In place of `holdReads`, while the view expects to meet no marked record.
    var settledMarker: HoldMarker?
    /// It has met one, so its result is void.
    package internal(set) var hasMetReview = false
    /// nil if the base's own Patients stand for the registry.
    package var registry: RegistryReads?
    package var registryLink: (any RegistryLink)?
    /// One of its lookups has found an invalidated patient, so the response may need a notice.
    package internal(set) var hasMetInvalidated = false
    /// nil if the index describes every stored resource fully, as far as this member knows.
    package var flaws: FlawReads?
    package var parsed: ParsedResources?
    package var memory: (any ViewMemory)?
    /// The form of a page's matches and reverse includes, unless the search had to parse them.
    package var resultForm: Resource.Form = .tree
    /// The stored bytes of all resources that it has parsed.
    var parsedBytes: Int = 0
    /// Set for the criteria of a conditional interaction, in which one word of a name must not
    /// select a person.
    package var matchesWholeNames = false
    package let zone: LocalZone
    /// Whether all date terms were computed in `zone`.
    package let hasLocalDateTerms: Bool
    /// The digests of the custom parameters that are indexed; nil if the index cannot be used at all.
    var indexed: Set<UInt64>?
    package private(set) var work = 0
    package internal(set) var plan = SearchPlan()
    private(set) var prefersIndexOrder = false
    /// Set within `allowingUnindexed`.
    var allowsUnindexed = false

    /// Conditions on the other resources that the criteria parsed so far depend on.
    var dependencies: [DerivedGuard] = []

    /// For the audit log: by reference parameter, the patients that all of its chains matched, where those were few.
    package internal(set) var chainedPatients: [String: Set<String>] = .init()

    /// For a reader of changes: the remains of resources that were erased after the view's state. They keep the
    /// resources that they linked to in their records.
    package var erased: [Bytes: [Resource]] = .init()
    /// By key prefix, and then by the key of a patient or of a link's target.
    var unindexedByTarget: [Bytes: [Bytes: [Hit]]] = .init()

    /// A view has one or two.
    var patientRecordsByBase: [PatientRecords] = []
    /// By type and key.
    var sortChains: [[String]: SortChain] = .init()
    var computedTerms: [Bytes: DerivedTerms] = .init()

    private var retainedBytes = 0
    private var conceptCount: Int = 0
    private var replaced: [Bytes]?
    private var unindexedByPrefix: [Bytes: [Hit]] = .init()
    private var outlinedByPrefix: [Bytes: [(key: Bytes, terms: TermOutline)]] = .init()
    private var customByCode: [String: [Parameter]] = .init()

    /// - Parameters:
    ///   - revision: nil for the newest.
    ///   - earlier: of another view of the same group. It is used if nothing has been applied in between.
    ///   - definition: decodes the stored definition for a pass; the caller may cache it.
    package init(
        _ reader: RecordReader, policy: ViewPolicy, at revision: Revision? = nil,
        in partition: PartitionState? = nil, among partitions: PartitionReads? = nil,
        limits: SearchLimits = SearchLimits(),
        zone: LocalZone = .utc, terms: ServiceTerms, earlier: StateMemo? = nil,
        definition: ((DerivedIndexState) throws -> IndexDefinition?)? = nil
    ) throws {
        serviceTerms = terms
        ownReader = reader
        (self.state, self.partitions) = (partition, partitions)
        let own = revision ?? reader.cut?.revision ?? reader.revision
        self.revision = own
        cut = reader.cut.flatMap { $0.revision == own ? $0 : nil } ?? RevisionCut(revision: own)
        self.limits = limits
        isCurrent = own == reader.revision
        readsAppliedState = reader.cut == nil && reader.pendingTransactions.isEmpty
        try reader.checkReadable(own)
        let memo: StateMemo
        if let earlier, earlier.describes(reader) {
            memo = earlier
            if !reader.knowsIndexState { reader.remember(packing: memo.indexState?.packing) }
        } else {
            memo = try StateMemo(reader) { (state: DerivedIndexState) throws -> IndexDefinition? in
                if let definition { return try definition(state) }
                return try reader.derivedDefinition().flatMap {
                    IndexDefinition(decoding: $0, terms)
                }
            }
        }
        self.memo = memo
        self.definition = memo.definition
        indexed = memo.indexed
        // Members may have different versions of a zone's rules. All use those that the index was built with.
        let indexZone: LocalZone = memo.definition?.zone ?? zone
        let isSameZone: Bool = indexZone.name == zone.name
        self.zone = isSameZone ? indexZone : zone
        hasLocalDateTerms = isSameZone && !memo.isChangingZone
        try apply(policy)
    }

    /// A view of a partitioned base that has no partition of its own.
    package init(
        _ partitions: PartitionReads, policy: ViewPolicy, limits: SearchLimits, zone: LocalZone,
        terms: ServiceTerms
    ) throws {
        serviceTerms = terms
        (self.partitions, self.limits, self.zone) = (partitions, limits, zone)
        (ownReader, revision, memo, definition) = (nil, .none, nil, nil)
        cut = RevisionCut(revision: .none)
        (hasLocalDateTerms, isCurrent, readsAppliedState) = (true, true, false)
        try apply(policy)
    }

    var nameMatching: NameMatching { matchesWholeNames ? .wholeValue : .words }

    /// Whether the standard parameters are indexed for all resources.
    package var isIndexed: Bool { indexed != nil }

    /// Whether its own index covers the whole base, and has no known flaw.
    var hasPlainIndex: Bool { traits.isAllLocal && state == nil && isIndexed && flaws == nil }

    /// Makes every search examine all resources of its type, to check the index against.
    package func ignoreIndex() { indexed = nil }

    /// Makes a sort walk an index whatever it costs, to check that plan on a small base.
    package func preferIndexOrder() { prefersIndexOrder = true }

    /// Of the versions that the index may supply.
    var positions: Range<VersionPosition> { .first(of: .none) ..< .first(of: revision.next) }
    /// The same with the late revisions.
    var allPositions: Range<VersionPosition> {
        .first(of: .none) ..< .first(of: cut.lastRevision.next)
    }

    /// Notes that a result depends on the resources under a prefix that match a criterion.
    func depend(on prefix: String, _ criterion: Criterion? = nil) {
        let clauses = criterion?.filters.map { [$0.map(\.range)] } ?? []
        dependencies.append(
            DerivedGuard(keyPrefix: Bytes(prefix.utf8), clauses: clauses, since: revision))
    }

    // MARK: Work

    func charge(_ units: Int) throws {
        if (work + units) >> 10 != work >> 10 { try checkWanted() }
        work += units
        // Loops stop at `workMax` where they can return a partial page. This ends those that cannot.
        if work > 2 * limits.workMax {
            throw SearchError.tooCostly("it examines too many resources")
        }
    }

    /// For steps within the postings of one term.
    func charge(steps: Int) throws {
        let before = plan.rows / SearchLimits.stepsPerWork
        plan.rows += steps
        try charge(plan.rows / SearchLimits.stepsPerWork - before)
    }

    /// For the concepts and rules that a terminology examines.
    package func charge(concepts: Int) throws {
        conceptCount += concepts
        try charge(conceptCount / 16)
        conceptCount %= 16
    }

    func chargeSeek() throws {
        plan.rows += 1
        plan.seeks += 1
        try charge(SearchLimits.entryWork)
    }

    /// The store discards the result of a read that was given up, so the error reaches no client.
    package func checkWanted() throws {
        if ownReader?.isAwaited?() == false {
            throw SearchError(.tooCostly, "The request was cancelled")
        }
    }

    // MARK: Resources

    /// nil if it is missing or hidden.
    ///
    /// - Parameter past: an earlier revision than the view's.
    package func resource(_ key: Bytes, at past: Revision? = nil, form: Resource.Form = .tree)
        throws -> Resource?
    {
        guard confinement != nil || screen != nil else {
            return try storedResource(key, at: past, form: form)
        }
        let isLatest = past.map { $0 == ownReader?.revision } ?? isCurrent
        guard let type = ResourceKey(key)?.type, !hides(type),
            let found = try storedResource(key, at: past, form: form),
            try shows(found, isLatest: isLatest)
        else { return nil }
        return try screened(found, isLatest: isLatest)
    }

    /// Disregards the confinement.
    ///
    /// - Parameter isCandidate: a search in the view's own partition has found it, and judges prepared writes itself.
    func storedResource(
        _ key: Bytes, at past: Revision? = nil, isCandidate: Bool = false,
        form: Resource.Form = .tree
    ) throws
        -> Resource?
    {
        guard let found = try countedRecord(key, at: past, isCandidate: isCandidate) else {
            return nil
        }
        return try parse(found.record, at: found.position, form: form)
    }

    /// `positionedRecord`, at the cost of a resource.
    @inline(__always)
    func countedRecord(_ key: Bytes, at past: Revision? = nil, isCandidate: Bool) throws -> (
        record: Record, position: VersionPosition
    )? {
        try charge(SearchLimits.resourceWork)
        plan.resources += 1
        guard let found = try positionedRecord(key, at: past, isCandidate: isCandidate) else {
            return nil
        }
        try charge(found.record.value.count / 256)
        return found
    }

    /// Disregards the confinement.
    func hit(key: Bytes, inOwnPartition: Bool, if isWanted: (VersionPosition) -> Bool) throws
        -> Hit?
    {
        if inOwnPartition, let home = partitions?.layout.directory(of: key), home.isFixed,
            home.partition != partitions?.own
        {
            return nil
        }
        guard
            let found = try countedRecord(
                key, at: inOwnPartition ? revision : nil, isCandidate: false),
            isWanted(found.position)
        else { return nil }
        return try parse(found.record, at: found.position).map { Hit($0, in: self) }
    }

    /// The resource, if it may stay in memory to be used again; otherwise it is read again then.
    func retained(_ resource: Resource) -> Resource? {
        if resource.position.isForeign { return resource }
        retainedBytes += resource.record.value.count
        return retainedBytes <= limits.retainedBytesMax ? resource : nil
    }

    /// The resources under a key prefix that the index does not describe at this revision, hidden ones included.
    ///
    /// - Parameter clauses: the caller needs only the resources that have a term in each. Others may be returned too.
    /// - Parameter isRuledOut: as for `FlawReads.requireNoMiss`.
    func unindexed(
        prefix: Bytes, having clauses: @autoclosure () -> [[TermRange]],
        unless isRuledOut: (JSONObject) -> Bool = { _ in false }
    ) throws -> [Hit] {
        let hits: [Hit] = try unindexedWithoutOutline(prefix: prefix)
        return try flaws == nil
            ? hits : hits + flawed(prefix: prefix, having: clauses(), unless: isRuledOut)
    }

    /// The resources whose outline may match. Call it after `unindexedWithoutOutline`.
    ///
    /// - Throws: if a damaged resource may match.
    func flawed(
        prefix: Bytes, having clauses: [[TermRange]],
        unless isRuledOut: (JSONObject) -> Bool = { _ in false }
    ) throws -> [Hit] {
        try flaws?.requireNoMiss(under: prefix, having: clauses, in: ownReader, unless: isRuledOut)
        return try (outlinedByPrefix[prefix] ?? []).compactMap { key, terms in
            try clauses.allSatisfy { $0.contains(where: terms.mayHave) }
                ? storedResource(key, at: revision, isCandidate: true).map { Hit($0, in: self) }
                : nil
        }
    }

    /// Leaves out those with a `TermOutline`, which have not changed since the view's revision.
    func unindexedWithoutOutline(prefix: Bytes) throws -> [Hit] {
        if let known = unindexedByPrefix[prefix] { return known }
        if let flaws, flaws.known.hasDamage(under: prefix) { flaws.hasPassedDamage = true }
        guard let reader = ownReader?.latest, let memo else { return [] }
        let limit = limits.unindexedMax
        let live =
            isIndexed
            ? try memo.unindexedKeys(prefix: prefix, limit: limit + 1, reader)
            : try reader.keys(in: prefix.isEmpty ? .everything : .prefix(prefix), limit: limit + 1)
        guard live.count <= limit else { throw indexing }
        // The memo keeps this result.
        if live.isEmpty, isIndexed, isCurrent, cut.late.isEmpty { return [] }
        var keys = Set(try replacedKeys().lazy.filter { $0.starts(with: prefix) })
        for key in live where !keys.contains(key) {
            if let terms = try flaws?.known.outline(of: key, in: self) {
                outlinedByPrefix[prefix, default: []].append((key, terms))
            } else {
                keys.insert(key)
            }
        }
        let hits = try keys.compactMap {
            try storedResource($0, at: revision, isCandidate: true).map { Hit($0, in: self) }
        }
        unindexedByPrefix[prefix] = hits
        return hits
    }

    private var indexing: SearchError {
        let visited: UInt64 = definition == nil ? 0 : indexState?.visited ?? 0
        return SearchError(
            .indexing,
            "This search needs the search index, which is being built: \(visited) records so far. "
                + "GET $reindex shows the progress")
    }

    /// The keys that existed at this revision and have changed since, and those of the late revisions.
    private func replacedKeys() throws -> [Bytes] {
        if let replaced { return replaced }
        var keys = Array(cut.late.keys)
        if isCurrent { return keys }
        let log = try reader.changeLog(
            in: positions.upperBound ..< .first(of: reader.revision.next), descending: false)
        var count = 0
        while let change = try log.next() {
            count += 1
            if change.previousRevision > .none, change.previousRevision <= revision {
                keys.append(change.key)
            }
            guard count <= limits.changesMax,
                keys.count * SearchLimits.resourceWork <= limits.workMax
            else {
                throw SearchError(
                    .expired, "Too much has changed since the first page: repeat the search")
            }
            if count % 1_024 == 0 { try checkWanted() }
        }
        replaced = keys
        return keys
    }

    // MARK: Parameters

    /// A standard parameter, or one that an active SearchParameter defines at this revision.
    package func parameter(_ code: String, of type: String) throws -> Parameter? {
        if let standard = Parameter.standard(code, of: type) { return standard }
        guard code.first?.isLetter == true else { return nil }
        if customByCode[code] == nil {
            customByCode[code] = try customSpecs(code: code).compactMap {
                try? Parameter(custom: $0)
            }
        }
        return customByCode[code]?.first { $0.type == type }
    }

    package func customParameters() throws -> [Parameter] {
        try customSpecs(code: nil).compactMap { try? Parameter(custom: $0) }
    }

    /// The codes of the standard and custom parameters of some types.
    package func parameterCodes(of types: [String]) throws -> [String] {
        let custom = try customSpecs(code: nil).filter { types.contains($0.type) }
        return Parameter.standardCodes(of: types) + custom.map(\.code)
    }

    /// Whether the index's definition follows the SearchParameters that are active now.
    package func indexesCurrentParameters() throws -> Bool {
        let (specs, unindexed) = try wantedParameters()
        return definition?.has(specs, unindexed) == true
    }

    /// The custom parameters to index, and the standard ones to leave out.
    func wantedParameters() throws -> ([ParameterSpec], UnindexedParameters) {
        if let shared = try partitions?.definitions() {
            return (Array(shared.specs.prefix(Parameter.customIndexedMax)), shared.unindexed)
        }
        var names: Set<String> = []
        let specs = try ParameterSpec.all(in: activeDefinitions(code: nil)) { hit in
            let tree = try hit.stored(in: self).tree
            names.formUnion(UnindexedParameters(definedBy: [tree]).names)
            return tree
        }
        return (Array(specs.prefix(Parameter.customIndexedMax)), UnindexedParameters(names))
    }

    /// Of several definitions of one code for a type, the newest counts.
    func customSpecs(code: String?) throws -> [ParameterSpec] {
        if let shared = try partitions?.definitions() {
            return shared.specs.filter { code == nil || $0.code == code }
        }
        return try ParameterSpec.all(in: activeDefinitions(code: code)) {
            try $0.stored(in: self).tree
        }
    }

    private func activeDefinitions(code: String?) throws -> [Hit] {
        var criteria = [try criterion(equal: "active", "status", of: "SearchParameter")]
        if let code { criteria.append(try criterion(equal: code, "code", of: "SearchParameter")) }
        // Definitions apply to every caller.
        return try asServer(.definitions) { try findAll("SearchParameter", criteria) }
    }

    /// Whether the parameter's index terms hold its sort values.
    func sortsByTerms(_ parameter: Parameter) -> Bool {
        isIndexed(parameter) && !parameter.sortedTags.isEmpty
            && screen?.mayRedact(parameter) != true
            && (parameter.kind != .date || hasLocalDateTerms)
    }

    func isIndexed(_ parameter: Parameter) -> Bool {
        guard parameter.isCustom else {
            return definition?.unindexed.contains(parameter) != true
                && returningParameters?.contains(parameter) != true
        }
        return ownReader == nil
            || indexed?.contains { parameter.id.suffix(8).elementsEqual(Term.bytes($0)) } == true
    }
}

extension ParameterSpec {
    /// The parameters that SearchParameters define. A later definition replaces an earlier one.
    static func all<Source>(in sources: [Source], _ definition: (Source) throws -> JSONObject)
        rethrows -> [ParameterSpec]
    {
        var specs: [[String]: ParameterSpec] = [:]
        for source in sources {
            let json = JSONValue.object(try definition(source))
            for spec in (try? Parameter.specs(of: json)) ?? [] {
                specs[[spec.type, spec.code]] = spec
            }
        }
        return specs.values.sorted { ($0.type, $0.code) < ($1.type, $1.code) }
    }
}
