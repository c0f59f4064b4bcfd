import AccessModel
import FHIRSearch
import Primitives
import RecordModel
import RecordStore
import ResourceLimits
import Threading

struct ViewOptions: Sendable {
    var base = ""
    var revision: Revision?
    var isLinearizable = true
    var permissions: SMARTPermissions = .search
    var hints = ReadHints()
    /// A commit checks what the view has read, so the partitions need not agree on a moment.
    var isRechecked = false
}

/// Reads that a view is known to need, so that they take no round of their own. They do not change its result.
package struct ReadHints: Sendable {
    /// An NHS number whose identity it resolves.
    var patient: String?
    /// The key of a resource that it reads together with the first Bundle that this refers to.
    var withBundle: Bytes?

    package init(patient: String? = nil, withBundle: Bytes? = nil) {
        (self.patient, self.withBundle) = (patient, withBundle)
    }
}

/// A view's result that counts towards the memory budget until its task takes it.
package protocol HoldsRecords {
    var bytesRead: Int { get }
}

/// Runs a view again and again, until it has had the reply to each of its lookups in other partitions and in PDS's base.
struct ViewRunner: Sendable {
    private struct Run<Value: Sendable>: Sendable {
        var result: Result<Value, FHIRFailure>
        var revision: Revision
        var reading: PartitionReading?
        var missing: Set<PartitionReads.Request>
        var missingNumbers: Set<String>
        var lacksDefinitions: Bool
        var work: Int
    }

    private let db: Database
    /// nil if the view reaches every partition by lookups.
    private let own: Partition?
    private let start: PartitionSnapshot

    init(_ db: Database, at snapshot: PartitionSnapshot = PartitionSnapshot()) {
        (self.db, start) = (db, snapshot)
        own = db.settings.partitioned == nil ? db.replica : nil
    }

    init(_ own: Partition) { (db, self.own, start) = (own.db, own, own.snapshot) }

    /// - Returns: also the revisions of the partitions that were read.
    @_semantics("optimize.sil.specialize.generic.never")
    func run<Value: Sendable>(
        _ options: ViewOptions, _ body: @escaping @Sendable (SearchView) throws -> Value
    ) async throws(FHIRFailure) -> (value: Value, snapshot: PartitionSnapshot) {
        let done: (value: Result<Value, FHIRFailure>, snapshot: PartitionSnapshot)
        if own == nil, options.isLinearizable, start.moments == nil, start.revisions.isEmpty {
            let isRechecked = options.isRechecked || Database.isRechecking
            done = try await db.atOneMoment { _, read in
                isRechecked
                    ? read.contentReadings.values.allSatisfy {
                        $0.newestChange != PartitionReading.conflict
                    } : read.isConsistent
            } _: {
                try await run(options, from: $0, body)
            }
        } else {
            done = try await run(options, from: start, body)
        }
        return (try done.value.get(), done.snapshot)
    }

    private func run<Value: Sendable>(
        _ options: ViewOptions, from start: PartitionSnapshot,
        _ body: @escaping @Sendable (SearchView) throws -> Value
    ) async throws(FHIRFailure) -> (Result<Value, FHIRFailure>, PartitionSnapshot) {
        let (base, registry) = (db.settings.partitioned, RemoteRegistry(db))
        var (snapshot, options, known) = (start, options, PartitionReads.Known())
        options.revision = options.revision ?? own.flatMap { snapshot.revisions[$0.number] }
        (known.definitions, known.isPast) = (base?.definitions.leased(db), snapshot.isPast)
        var identities: RegistryReads.Known? = registry.map { _ in [:] }
        var memory: MemoryReservation?
        defer { memory?.forceResize(to: 0) }
        var (work, bytes) = (0, 0)
        let parsed =
            FHIRContext.current?.values.parsed
            ?? (base == nil && registry == nil ? nil : ParsedResources())
        bytes += try await fetchByLocalClaim(options.hints, into: &known, &snapshot)
        for round in 0..<db.limits.lookupRoundsMax {
            let run: Run<Value>
            // Without a partition of its own, the first run reads nothing.
            if let registry, own != nil, let number = options.hints.patient {
                async let found = registry.identities(of: [number])
                run = try await runOnce(
                    options, isFirst: round == 0, snapshot, known, identities, parsed, body)
                do { identities = try await found } catch { throw FHIRFailure(wrapping: error) }
            } else {
                run = try await runOnce(
                    options, isFirst: round == 0, snapshot, known, identities, parsed, body)
            }
            options.hints.patient = nil
            if let own, base != nil {
                (snapshot.revisions[own.number], options.revision) = (run.revision, run.revision)
                snapshot.add(run.revision, run.reading, of: own.number)
            }
            guard run.lacksDefinitions || !run.missing.isEmpty || !run.missingNumbers.isEmpty else {
                return (run.result, snapshot)
            }
            work += run.work
            guard work <= 4 * db.limits.search.workMax, bytes <= db.limits.lookupBytesMax,
                !Task.isCancelled
            else { break }
            if run.lacksDefinitions { known.definitions = try await base?.definitions.current(db) }
            let numbers = run.missingNumbers.filter { identities?.index(forKey: $0) == nil }
            if let registry, !numbers.isEmpty {
                async let found = registry.identities(of: numbers)
                bytes += try await fetch(run.missing, options.hints, into: &known, &snapshot)
                do { identities?.merge(try await found) { $1 } } catch {
                    throw FHIRFailure(wrapping: error)
                }
            } else {
                bytes += try await fetch(run.missing, options.hints, into: &known, &snapshot)
            }
            memory = memory ?? MemoryReservation(.processing, in: db.settings.memory)
            guard memory?.resize(to: bytes) == true else {
                throw FHIRFailure(.unavailable(reason: db.settings.memory.exhaustedMessage))
            }
        }
        throw FHIRFailure(wrapping: SearchView.tooManyForeign)
    }

    private func runOnce<Value: Sendable>(
        _ options: ViewOptions, isFirst: Bool, _ snapshot: PartitionSnapshot,
        _ known: PartitionReads.Known, _ identities: RegistryReads.Known?,
        _ parsed: ParsedResources?, _ body: @escaping @Sendable (SearchView) throws -> Value
    ) async throws(FHIRFailure) -> Run<Value> {
        @Sendable func run(_ view: SearchView, now: UInt64) throws -> Run<Value> {
            if db.holdMode != .passed { view.holdReads = try HoldReads(of: view) }
            configure(view, options, now: now)
            view.parsed = parsed
            view.registry = identities.map(RegistryReads.init)
            let result: Result<Value, FHIRFailure>
            do { result = .success(try body(view)) } catch  where !(error is RecordReadFailure) {
                result = .failure(FHIRFailure(wrapping: error))
            }
            return Run(
                result: result, revision: view.revision, reading: view.state?.reading,
                missing: view.partitions?.missing ?? [],
                missingNumbers: view.registry?.missing ?? [],
                lacksDefinitions: view.partitions?.lacksDefinitions == true, work: view.work)
        }
        guard let own else {
            let reads = PartitionReads(db.layout, own: nil, known)
            let view = SearchView(reads, limits: db.limits.search, zone: db.settings.zone)
            do { return try run(view, now: wallClockMicroseconds()) } catch {
                throw FHIRFailure(wrapping: error)
            }
        }
        return try await own.withReader(linearizable: options.isLinearizable && isFirst) { reader in
            let state = try db.settings.partitioned.map { _ in
                try snapshot.state(
                    of: own.number, at: options.revision, reader,
                    waitsForLocks: options.isLinearizable)
            }
            state?.reading?.hasContent = true
            let view = try own.caches.makeView(
                state?.reader ?? reader, at: options.revision, limits: db.limits.search,
                zone: db.settings.zone)
            view.state = state
            view.partitions = db.settings.partitioned.map {
                PartitionReads($0.layout, own: own.number, known)
            }
            let done = try run(view, now: reader.newestTimestamp.microseconds)
            guard case .success(let value) = done.result else { return (done, 0) }
            return (done, (value as? any HoldsRecords)?.bytesRead ?? 0)
        }
    }

    private func configure(_ view: SearchView, _ options: ViewOptions, now: UInt64) {
        view.base = options.base
        view.otherBases = db.settings.memberBases
        view.formerBase = db.settings.formerBase
        view.confinement = db.access.confinement(options.permissions, base: db.settings.baseURL)
        db.screen(view, with: db.policy?.screen)
        view.now = Int64(clamping: now)
        view.codes = { [unowned view] in try Definitions(db).codes($0, in: view) }
    }

    /// Saves the round for a hinted key's claim, if this member has a replica with it. Only one partition has versions of
    /// a key, so finding the record there confirms the stale read.
    private func fetchByLocalClaim(
        _ hints: ReadHints, into known: inout PartitionReads.Known,
        _ snapshot: inout PartitionSnapshot
    ) async throws(FHIRFailure) -> Int {
        guard own == nil, let key = hints.withBundle, let base = db.settings.partitioned else {
            return 0
        }
        let home = base.layout.directory(of: key).partition
        guard case .here(let records, let caches) = await base.locate(home, false) else { return 0 }
        let claim: Record? = try await Partition(
            db: db, number: home, records: records, caches: caches
        ).withReader(linearizable: false) { (try $0.record(PartitionLayout.claimKey(key)), 0) }
        // The view's own lookup reports a damaged claim.
        guard let claim, let holder = try? base.layout.partition(named: claim.value[...]),
            holder != home
        else { return 0 }
        let request = PartitionReads.Request(partition: holder, lookup: .record(key))
        let bytes = try await fetch([request], hints, into: &known, &snapshot)
        if known.replies[request]?.versions.isEmpty == false {
            var redirect = Lookup.Reply()
            redirect.elsewhere[""] = [holder]
            known.add(redirect, to: .init(partition: home, lookup: .record(key)))
        }
        return bytes
    }

    /// - Returns: the bytes that the replies take.
    private func fetch(
        _ missing: Set<PartitionReads.Request>, _ hints: ReadHints,
        into known: inout PartitionReads.Known,
        _ snapshot: inout PartitionSnapshot
    ) async throws(FHIRFailure) -> Int {
        func widened(_ lookup: Lookup) -> Lookup {
            guard let key = hints.withBundle, lookup == .record(key), db.clusterLevel >= .four
            else { return lookup }
            return .recordAndBundle(key)
        }
        var bytes = 0
        for (isNewest, some) in Dictionary(grouping: missing, by: \.isNewest) {
            let requests = Dictionary(grouping: some, by: \.partition)
            let calls: [Int: LookupCall] = requests.mapValues {
                LookupCall(
                    lookups: $0.map { widened($0.lookup) },
                    revision: isNewest ? nil : snapshot.revisions[$0[0].partition])
            }
            for (partition, result) in try await db.call(
                calls, at: isNewest ? PartitionSnapshot() : snapshot)
            {
                if !isNewest { snapshot.add(result.revision, result.reading, of: partition) }
                for (request, reply) in zip(requests[partition] ?? [], result.replies) {
                    known.add(reply, to: request)
                    bytes += reply.bytes
                }
            }
        }
        return bytes
    }

}
