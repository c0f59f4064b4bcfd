import AccessModel
import FHIRSearch
import NIOCore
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
    /// It normally reads few rows, so it first runs on the request's event loop.
    var isBrief = false
    /// It first runs as if no review of a merge were waiting, and again if it meets a marked record or patient. That
    /// suits a view whose resources all come from its own reads and searches.
    var isOptimistic = false
    /// An earlier state in which to read the registry's base.
    var registryState: ChangePoint?
}

/// Reads that a view is known to need, so that they take no round of their own. They do not change its result.
package struct ReadHints: Sendable {
    /// An NHS number whose identity and details it resolves. If the registry is in another base, they are looked up first.
    var patient: String?
    /// The key of a resource that it reads together with the first Bundle that this refers to.
    var withBundle: Bytes?
    /// It resolves an NHS number that it has yet to find. The registry's round then begins with the view's own, so the
    /// lookup may miss a change that is acknowledged meanwhile.
    var needsRegistry: Bool

    package init(patient: String? = nil, withBundle: Bytes? = nil, needsRegistry: Bool = false) {
        (self.patient, self.withBundle, self.needsRegistry) = (patient, withBundle, needsRegistry)
    }
}

/// A view's result that is charged to its request.
package protocol HoldsRecords {
    var bytesRead: Int { get }
}

/// Runs a view again and again, until it has had the reply to each of its lookups in other partitions and in the registry's base.
struct ViewRunner: Sendable {
    /// Returns the bytes that its result holds.
    private typealias Body = @Sendable (SearchView) throws -> Int

    /// The state of one view between its runs. A run and the task that awaits it never use it at the same time.
    private final class Rounds: ViewMemory, @unchecked Sendable {
        let db: Database
        let body: Body
        let discard: @Sendable () -> Void
        var options: ViewOptions
        var snapshot: PartitionSnapshot
        var known = PartitionReads.Known()
        var identities: RegistryReads.Known?
        var parsed: ParsedResources?
        var account: RequestAccount?
        let release: ViewRelease
        /// Up to this, the account is not refused a further resource: a view that only looks something up must not
        /// fail because of other requests.
        var unrefusedBytes: Int = 0

        // Of the last run.
        var failure: FHIRFailure?
        var revision = Revision.none
        var reading: PartitionReading?
        var missing: Set<PartitionReads.Request> = []
        var missingNumbers: Set<String> = []
        var wantsDetails = false
        var lacksDefinitions = false
        var work = 0

        init(
            _ db: Database, _ options: ViewOptions, _ snapshot: PartitionSnapshot,
            _ body: @escaping Body, _ discard: @escaping @Sendable () -> Void
        ) {
            (self.discard, release) = (discard, ViewRelease(db))
            (self.db, self.options, self.snapshot, self.body) = (db, options, snapshot, body)
        }

        func hold(_ bytes: Int) throws -> (any AnyObject & Sendable)? {
            guard let account else { return nil }
            let charge = MemoryCharge(to: account)
            // A write that has been applied must be audited, however large its patient is.
            let held: Int = account.bytes + (db.access.work == .audit ? 0 : bytes)
            guard let refusal = charge.resize(to: bytes, force: held <= unrefusedBytes) else {
                return charge
            }
            let refused = FHIRFailure(refusal, in: account.budget)
            // The run fails even if its body goes on without the resource.
            failure = refused
            throw refused
        }

        /// A confinement and a screen serve one view, so each run makes its own.
        private var policy: ViewPolicy {
            ViewPolicy(
                db.audience(for: options.permissions),
                holds: db.holdMode == .passed
                    ? .passed : .read(isOptimistic: options.isOptimistic) { self.db.holdJudge })
        }

        /// For a view that reaches every partition by lookups.
        func runByLookups() throws(FHIRFailure) {
            let reads = PartitionReads(db.layout, own: nil, known)
            do {
                let view = try SearchView(
                    reads, policy: policy, limits: db.limits.search, zone: db.settings.zone,
                    terms: db.serviceTerms)
                _ = try run(view, now: wallClockMicroseconds())
            } catch {
                throw FHIRFailure(wrapping: error)
            }
        }

        func run(on reader: RecordReader, of number: Int, _ caches: FHIRCaches) throws -> Int {
            let layout: PartitionLayout? = db.settings.partitioned?.layout
            let state: PartitionState? =
                layout == nil
                ? nil
                : try snapshot.state(
                    of: number, at: options.revision, reader, waitsForLocks: options.isLinearizable)
            state?.reading?.hasContent = true
            let view = try caches.makeView(
                state?.reader ?? snapshot.reader(ofPlain: reader), policy: policy,
                at: options.revision, in: state,
                among: layout.map { PartitionReads($0, own: number, known) },
                limits: db.limits.search, zone: db.settings.zone, terms: db.serviceTerms)
            let bytes: Int = try run(view, now: reader.newestTimestamp.microseconds)
            guard view.hasMetReview else { return bytes }
            options.isOptimistic = false
            return try run(on: reader, of: number, caches)
        }

        private func run(_ view: SearchView, now: UInt64) throws -> Int {
            (view.base, view.mount) = (options.base, db.mount)
            (view.otherBases, view.formerBase) = db.otherNames
            view.now = Int64(clamping: now)
            view.terminology = release
            (view.parsed, view.registryLink) = (parsed, db.services)
            (view.memory, unrefusedBytes) = (self, (account?.bytes ?? 0) + 1 << 20)
            view.registry = identities.map(RegistryReads.init)
            var bytes: Int = 0
            failure = nil
            do { bytes = try body(view) } catch  where !(error is RecordReadFailure) {
                failure = failure ?? FHIRFailure(wrapping: error)
            }
            (revision, reading, work) = (view.revision, view.state?.reading, view.work)
            missing = view.partitions?.missing ?? []
            missingNumbers = view.registry?.missing ?? []
            wantsDetails = view.registry?.wantsDetails == true
            lacksDefinitions = view.partitions?.lacksDefinitions == true
            return missing.isEmpty && missingNumbers.isEmpty ? bytes : 0
        }
    }

    private let db: Database
    /// nil if the view reaches every partition by lookups.
    private let own: Partition?
    /// Of `own`, which is costly to copy.
    private let ownNumber: Int?
    private let start: PartitionSnapshot

    init(_ db: Database, at snapshot: PartitionSnapshot = PartitionSnapshot()) {
        (self.db, start) = (db, snapshot)
        let replica: Partition? = db.hasWholeViews ? db.replica : nil
        ownNumber = replica?.number
        own = replica
    }

    init(_ own: Partition) {
        (db, self.own, ownNumber, start) = (own.db, own, own.number, own.snapshot)
    }

    /// - Returns: also the revisions of the partitions that were read.
    @_semantics("optimize.sil.specialize.generic.never")
    func run<Value: Sendable>(
        _ options: ViewOptions, _ body: @escaping @Sendable (SearchView) throws -> Value
    ) async throws(FHIRFailure) -> (value: Value, snapshot: PartitionSnapshot) {
        let slot = ResultSlot<Value>()
        let snapshot: PartitionSnapshot = try await runUntilComplete(
            options, discard: { slot.value = nil }
        ) { view in
            slot.value = nil
            let value: Value = try body(view)
            slot.value = value
            return (value as? any HoldsRecords)?.bytesRead ?? 0
        }
        return (slot.take(), snapshot)
    }

    /// For a body that keeps its own result. That of its last run counts.
    ///
    /// - Parameter body: returns the bytes that its result holds.
    /// - Parameter discard: frees that result while it waits for memory.
    func runUntilComplete(
        _ options: ViewOptions, discard: @escaping @Sendable () -> Void = {},
        _ body: @escaping @Sendable (SearchView) throws -> Int
    ) async throws(FHIRFailure) -> PartitionSnapshot {
        let rounds: Rounds
        if ownNumber == nil, options.isLinearizable, start.moments == nil, start.revisions.isEmpty {
            let isRechecked = options.isRechecked || Database.isRechecking
            rounds = try await db.atOneMoment(isRechecked: isRechecked) { _, read in
                isRechecked
                    ? read.contentReadings.values.allSatisfy {
                        $0.newestChange != PartitionReading.conflict
                    } : read.isConsistent
            } _: { snapshot -> (Rounds, PartitionSnapshot) in
                let rounds = Rounds(db, options, snapshot, body, discard)
                try await run(rounds)
                return (rounds, rounds.snapshot)
            }.value
        } else {
            rounds = Rounds(db, options, start, body, discard)
            if options.hints.patient != nil || options.hints.needsRegistry,
                db.services.remoteRegistry != nil, FHIRContext.current?.openReads == nil
            {
                try await runSharingRounds(rounds)
            } else {
                try await run(rounds)
            }
        }
        if let failure = rounds.failure { throw failure }
        return rounds.snapshot
    }

    /// A view writes nothing, so it can be a `RequestReads` of its own in any request.
    private func runSharingRounds(_ rounds: Rounds) async throws(FHIRFailure) {
        let reads = RequestReads()
        defer { reads.end() }
        let context = FHIRContext { $0.reads = reads }
        do { try await context.run { try await run(rounds) } } catch {
            throw FHIRFailure(wrapping: error)
        }
    }

    /// Lets the rounds of both bases leave in one turn of consensus, and gives the view its patient before its first run.
    ///
    /// - Returns: the failure of that lookup, which counts only if the view asks for the patient.
    private func prepare(_ rounds: Rounds, with registry: RemoteRegistry, _ reads: RequestReads?)
        async -> (number: String, failure: FHIRFailure)?
    {
        guard rounds.options.registryState == nil else { return nil }
        let hinted: String? = rounds.options.hints.patient ?? reads?.patient?.number
        guard let number = hinted else {
            if rounds.options.hints.needsRegistry { await registry.beginRound() }
            return nil
        }
        if rounds.options.isLinearizable { own?.records.beginRound() }
        do throws(FHIRFailure) {
            rounds.identities = try await registry.identities(of: [number], withDetails: true)
            return nil
        } catch {
            return (number, error)
        }
    }

    private func run(_ rounds: Rounds) async throws(FHIRFailure) {
        let (base, registry) = (db.settings.partitioned, RemoteRegistry(db))
        let context: FHIRContext? = FHIRContext.current
        let loop: (any EventLoop)? = rounds.options.isBrief ? context?.values.loop : nil
        if let ownNumber, rounds.options.revision == nil {
            rounds.options.revision = rounds.snapshot.revisions[ownNumber]
        }
        rounds.known.definitions = base?.definitions.leased(db)
        rounds.known.isPast = rounds.snapshot.isPast
        rounds.identities = registry.map { _ in [:] }
        rounds.account = context?.values.account
        var (work, bytes) = (0, 0)
        rounds.parsed =
            context?.values.parsed ?? (base == nil && registry == nil ? nil : ParsedResources())
        var unresolved: (number: String, failure: FHIRFailure)?
        if ownNumber == nil {
            // Without a partition of its own, the first run reads nothing.
            bytes += try await fetchByLocalClaim(rounds)
        } else if let registry {
            unresolved = await prepare(rounds, with: registry, context?.openReads)
        }
        for round in 0..<db.limits.lookupRoundsMax {
            if let own {
                let isLinearizable: Bool = rounds.options.isLinearizable && round == 0
                try await run(rounds, in: own, linearizable: isLinearizable, on: loop)
            } else {
                try rounds.runByLookups()
            }
            if let ownNumber, base != nil {
                rounds.snapshot.revisions[ownNumber] = rounds.revision
                rounds.options.revision = rounds.revision
                rounds.snapshot.add(rounds.revision, rounds.reading, of: ownNumber)
            }
            // Each lookup costs about as much as a resource, whatever it finds.
            let used: Int = rounds.work + rounds.missing.count * SearchLimits.resourceWork
            work += used
            try db.charge(work: used, ofViewWith: work, to: context?.values.account)
            guard
                rounds.lacksDefinitions || !rounds.missing.isEmpty || !rounds.missingNumbers.isEmpty
                    || rounds.release.isWanted
            else { return }
            guard work <= 4 * db.limits.search.workMax, bytes <= db.limits.lookupBytesMax,
                !Task.isCancelled
            else { break }
            if rounds.release.isWanted { await rounds.release.fetch() }
            if rounds.lacksDefinitions {
                rounds.known.definitions = try await base?.definitions.current(db)
            }
            let numbers = rounds.missingNumbers.filter {
                rounds.identities?.index(forKey: $0) == nil
            }
            if let unresolved, numbers.contains(unresolved.number) { throw unresolved.failure }
            let (withDetails, past) = (rounds.wantsDetails, rounds.options.registryState)
            if let registry, !numbers.isEmpty, rounds.missing.isEmpty {
                let identities: RegistryReads.Known = try await registry.identities(
                    of: numbers, withDetails: withDetails, at: past)
                rounds.identities?.merge(identities) { $1 }
            } else if let registry, !numbers.isEmpty {
                async let found = registry.identities(
                    of: numbers, withDetails: withDetails, at: past)
                bytes += try await fetch(rounds.missing, into: rounds)
                do {
                    let identities: RegistryReads.Known = try await found
                    rounds.identities?.merge(identities) { $1 }
                } catch {
                    throw FHIRFailure(wrapping: error)
                }
            } else {
                bytes += try await fetch(rounds.missing, into: rounds)
            }
        }
        throw FHIRFailure(wrapping: SearchView.tooManyForeign)
    }

    private func run(
        _ rounds: Rounds, in own: Partition, linearizable: Bool, on loop: (any EventLoop)?
    ) async throws(FHIRFailure) {
        try await own.read(linearizable: linearizable, on: loop, discard: rounds.discard) {
            [number = own.number, caches = own.caches] in try rounds.run(on: $0, of: number, caches)
        }
    }

    /// Saves the round for a hinted key's claim, if this member has a replica with it. Only one partition has versions of
    /// a key, so finding the record there confirms the stale read.
    private func fetchByLocalClaim(_ rounds: Rounds) async throws(FHIRFailure) -> Int {
        guard let key = rounds.options.hints.withBundle, let base = db.settings.partitioned else {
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
        let bytes = try await fetch([request], into: rounds)
        if rounds.known.replies[request]?.versions.isEmpty == false {
            var redirect = Lookup.Reply()
            redirect.elsewhere[""] = [holder]
            rounds.known.add(redirect, to: .init(partition: home, lookup: .record(key)))
        }
        return bytes
    }

    /// - Returns: the bytes that the replies take.
    private func fetch(_ missing: Set<PartitionReads.Request>, into rounds: Rounds)
        async throws(FHIRFailure) -> Int
    {
        func widened(_ lookup: Lookup) -> Lookup {
            guard let key = rounds.options.hints.withBundle, lookup == .record(key) else {
                return lookup
            }
            return .recordAndBundle(key)
        }
        var bytes = 0
        for (isNewest, some) in Dictionary(grouping: missing, by: \.isNewest) {
            let requests = Dictionary(grouping: some, by: \.partition)
            let calls: [Int: LookupCall] = requests.mapValues {
                LookupCall(
                    lookups: $0.map { widened($0.lookup) },
                    revision: isNewest ? nil : rounds.snapshot.revisions[$0[0].partition])
            }
            let snapshot: PartitionSnapshot = isNewest ? PartitionSnapshot() : rounds.snapshot
            for (partition, result) in try await db.usesWitness
                ? db.callWithWitness(calls, at: snapshot) : db.call(calls, at: snapshot)
            {
                if !isNewest { rounds.snapshot.add(result.revision, result.reading, of: partition) }
                for (request, reply) in zip(requests[partition] ?? [], result.replies) {
                    rounds.known.add(reply, to: request)
                    bytes += reply.bytes
                }
            }
        }
        return bytes
    }

}
