import FHIRSearch
import Primitives
import RecordModel

/// The registry of patients, for a base that holds another service's records.
struct RemoteRegistry: Sendable {
    private let db: Database
    private let owner: RecordOwner
    private let name: String

    /// nil if the base's own Patients stand for the registry.
    init?(_ db: Database) {
        guard let remote = db.services.remoteRegistry else { return nil }
        (self.db, owner, name) = (db, remote.owner, remote.base)
    }

    /// Begins the round of a later lookup among the current `RequestReads`, if this member has a replica.
    func beginRound() async {
        guard let bases = db.bases, !bases.lacksMajority(name),
            case .here(let base) = await bases.locate(name, confirming: false)
        else { return }
        base.directRecords.beginRound()
    }

    /// One read, which sees every change of an identity that was acknowledged before it, or before the current
    /// `RequestReads` began.
    ///
    /// - Throws: `unavailable` if the registry's base does not respond.
    func identities(of numbers: Set<String>, withDetails: Bool = false, at past: ChangePoint? = nil)
        async throws(FHIRFailure)
        -> RegistryReads.Known
    {
        if let past {
            return try await send(PastIdentityCall(numbers: Array(numbers), point: past))
        }
        let reads: RequestReads? = numbers.count == 1 ? FHIRContext.current?.openReads : nil
        let found: RegistryReads.Known
        if let earlier = reads?.patient, numbers.contains(earlier.number) {
            found = earlier.known
        } else {
            found = try await lookUp(numbers, withDetails: withDetails)
            if withDetails, let number = numbers.first {
                reads?.remember(RequestReads.Patient(number: number, known: found))
            }
        }
        guard db.holdMode == .passed else { return found }
        return found.mapValues { identity in
            var stored = identity
            stored?.held = []
            stored?.heldLinks = []
            return stored
        }
    }

    private func lookUp(_ numbers: Set<String>, withDetails: Bool) async throws(FHIRFailure)
        -> RegistryReads.Known
    {
        let call = IdentityCall(numbers: Array(numbers))
        let found: RegistryReads.Known
        do throws(FHIRFailure) {
            // A read would wait for a leader in vain.
            if name != FHIRBase.builtInName, db.bases?.lacksMajority(name) == true {
                throw FHIRFailure(.unavailable(reason: "\(failing) \(name): it has no majority"))
            }
            found =
                try await withDetails ? send(DetailedIdentityCall(plain: call)).known : send(call)
        } catch {
            guard error.isTransient, let witness = IdentityWitness(of: name, in: db) else {
                throw error
            }
            found = try await identities(DetailedIdentityCall(plain: call), witness, after: error)
        }
        return found
    }

    /// From the replicas that remain.
    private func identities(
        _ call: DetailedIdentityCall, _ witness: IdentityWitness, after failure: FHIRFailure
    )
        async throws(FHIRFailure) -> RegistryReads.Known
    {
        let whole: WitnessedCall<DetailedIdentityCall>
        do { whole = try await witness.witnessed(call, in: PartitionLayout.first) } catch {
            throw failure
        }
        let found: RegistryReads.Known = try await db.send(whole, toBase: name, failing: failing) {
            base throws(FHIRFailure) in
            guard !base.hasWholeViews else { return try await base.replica.run(whole) }
            var partitioned: Database = base
            partitioned.usesWitness = true
            return try await partitioned.replica.run(call)
        }.known
        // A registration is not witnessed, so a replica may lack it.
        guard
            call.plain.numbers.allSatisfy({
                (found[$0] ?? nil) != nil || $0 == PatientRecords.probedNumber
            })
        else { throw failure }
        return found
    }

    private var failing: String { "the patient cannot be checked in \(owner.name)'s base" }

    func send<Call: PartitionCall>(_ call: Call) async throws(FHIRFailure) -> Call.Reply {
        try await db.send(call, toBase: name, failing: failing) {
            base throws(FHIRFailure) in try await base.replica.run(call)
        }
    }
}

extension Database {
    /// Runs a call in another base, without access control.
    ///
    /// - Parameters:
    ///   - failing: starts the message of an `unavailable` failure.
    ///   - here: runs it if this member serves the base. Every member serves a partitioned one.
    @_semantics("optimize.sil.specialize.generic.never")
    func send<Call: PartitionCall>(
        _ call: Call, toBase name: String, failing: @autoclosure () -> String,
        here: (Database) async throws(FHIRFailure) -> Call.Reply
    ) async throws(FHIRFailure) -> Call.Reply {
        var cause = "no member serves it"
        for confirming in [false, true] {
            do throws(FHIRFailure) {
                switch await settings.bases?.locate(name, confirming: confirming) ?? .unknown {
                case .here(let base):
                    return try await here(calling(base))
                case .elsewhere(let members):
                    let remote = RemotePartition(
                        base: name, incarnation: 0, number: PartitionLayout.first,
                        members: members.map(RemotePartition.connection))
                    if let reply = try await remote.send(
                        call, for: .server(.patientLookup), at: PartitionSnapshot())
                    {
                        return reply
                    }
                case .unknown: cause = "it does not exist"
                case .unavailable(let reason): cause = reason
                }
            } catch {
                guard error.kind == .unavailable else { throw error }
                cause = error.diagnostics
                break
            }
        }
        throw FHIRFailure(
            .unavailable(reason: "\(failing()) \(name): \(cause)"))
    }
}

struct IdentityCall: PartitionCall {
    static let kind = PartitionCallKind.identities

    var numbers: [String]

    func run(on partition: Partition) async throws -> RegistryReads.Known {
        try await run(in: partition.db)
    }

    func run(in db: Database, withDetails: Bool = false) async throws(FHIRFailure)
        -> RegistryReads.Known
    {
        // One moment of all partitions would need their leaders. Each that has one is still read linearizably.
        try await db.withView(
            linearizable: !db.usesWitness, isOptimistic: true, isBrief: FHIRContext.isOnLoop
        ) { view in
            try view.patientRecords.completeProbe(among: numbers)
            return try numbers.reduce(into: RegistryReads.Known()) { known, number in
                var identity = try view.patientRecords.identity(ofPatient: number)
                identity?.versions = []
                if withDetails {
                    let details = try view.patientRecords.details(of: identity)
                    identity?.sentDetails = details
                }
                known[number] = .some(identity)
                guard view.holdReads != nil else { return }
                for mark in try view.patientRecords.marks(on: number) {
                    known[RegistryReads.entry(for: mark, on: number)] = .some(nil)
                }
            }
        }
    }
}

extension IdentityCall {
    func write(to wire: inout ByteWriter) { wire.put(numbers) }

    init(from wire: inout ByteReader) throws { self.init(numbers: try wire.take()) }
}

extension PatientIdentity: WireValue {
    func write(to wire: inout ByteWriter) {
        wire.put(
            ids, restriction != .unrestricted, restriction == .veryRestricted, isInvalidated,
            isDead, serviceValue, held.names, heldLinks)
    }

    init(from wire: inout ByteReader) throws {
        self.init(ids: try wire.take())
        guard !ids.isEmpty else { throw wire.invalid }
        if try wire.take() { restriction = .restricted }
        if try wire.take() { restriction = .veryRestricted }
        (isInvalidated, isDead, serviceValue) = try (
            wire.take(), wire.take(), wire.takeOptional()
        )
        held = Set(try [String](from: &wire).map { RecoveryHold.Reason(rawValue: $0) ?? .erasure })
        heldLinks = try wire.take()
    }
}

extension Database {
    /// What the registry knows of a number; nil if it does not hold it.
    package func identity(of number: String) async throws(FHIRFailure) -> PatientIdentity? {
        guard let registry = RemoteRegistry(self) else {
            return try await withView(isOptimistic: true, isBrief: FHIRContext.isOnLoop) {
                try $0.patientRecords.identity(ofNumber: number)
            }
        }
        return try await registry.identities(of: [number])[number] ?? nil
    }

    /// The same, with the reasons of the patient's marks in the registry's base if that is another one.
    package func markedIdentity(of number: String) async throws(FHIRFailure)
        -> (identity: PatientIdentity?, marks: [RecoveryHold.Reason])
    {
        guard let registry = RemoteRegistry(self) else {
            return (try await identity(of: number), [])
        }
        let known: RegistryReads.Known = try await registry.identities(of: [number])
        return (known[number] ?? nil, RegistryReads(known).marks(on: number))
    }
}
