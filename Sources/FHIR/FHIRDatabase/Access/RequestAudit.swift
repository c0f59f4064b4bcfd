import AccessModel
import FHIRCore
import FHIRSearch
import FHIRValidation
import JSON
import Primitives
import RecordModel
import Synchronization

/// Collects the audit events of one admitted request, and passes them to the gatekeeper.
///
/// Noting a resource twice changes nothing, so the body of a view, which may be run twice, can do it.
package final class RequestAudit: Sendable {
    fileprivate struct Subjects {
        private static let patientPrefix = Bytes("Patient/".utf8)

        var resources: [Bytes: RecordUse] = [:]
        /// The resources whose content is among the clues.
        var seen: [Bytes] = []
        var clues = PatientClues()
        var overrides: Set<RecordPolicy.Rule> = []
        var overrideReason: String?
        /// Why another member may have missed patients.
        var omission: String?

        var isEmpty: Bool {
            resources.isEmpty && clues.ids.isEmpty && !clues.needsLookup
                && !seen.contains { RecordTypes.personal.contains(ResourceKey($0)?.type ?? "") }
        }

        /// - Parameter content: nil leaves it to the lookup.
        mutating func add(_ key: Bytes, _ content: Filing?, _ use: RecordUse) {
            resources[key, default: use].formUnion(use)
            guard let content else { return clues.add(resourceKey: key) }
            // Any other key would only be marked for reading.
            if key.starts(with: Self.patientPrefix) { clues.add(resourceKey: key) }
            clues.add(content, key: key)
            seen.append(key)
        }

        mutating func add(_ resource: Resource, _ use: RecordUse) {
            let key: Bytes = resource.record.key
            if clues.add(onlySubjectOf: resource) {
                resources[key, default: use].formUnion(use)
                seen.append(key)
                return
            }
            guard resource.key.type == "Patient",
                let text = resource.index ?? CompactJSON(resource.record.value),
                PatientMentions.areOnlyItself(inPatient: text)
            else { return add(key, Filing(resource.tree), use) }
            // The use names the owner itself, which saves the clues a table of owners.
            var owned: RecordUse = use
            owned.add(patients: [resource.key.id])
            if let earlier = resources.updateValue(owned, forKey: key) {
                resources[key]?.formUnion(earlier)
            }
            clues.add(patient: resource.key.id)
            seen.append(key)
        }

        /// The clues keep the owners, since a key may be added again as an attempt.
        mutating func removeResources() {
            for key in seen where key.starts(with: Self.patientPrefix) {
                guard resources[key]?.patients.isEmpty == false, let id = ResourceKey(key)?.id
                else { continue }
                clues.add(patient: id, owning: key)
            }
            resources = [:]
        }

        /// Without the resources whose content has been seen.
        var openClues: PatientClues {
            var open: PatientClues = clues
            open.markAsRead(seen)
            return open
        }

        mutating func formUnion(_ other: Subjects) {
            for (key, use) in other.resources { resources[key, default: use].formUnion(use) }
            seen += other.seen
            overrides.formUnion(other.overrides)
            overrideReason = overrideReason ?? other.overrideReason
            omission = omission ?? other.omission
            clues.formUnion(other.clues)
        }
    }

    /// The denied entries of a bundle are grouped by this.
    fileprivate struct Kind: Hashable {
        var interaction: String
        var isWrite: Bool
        var outcome: FHIROutcome
    }

    fileprivate struct State {
        var read = Subjects()
        var written = Subjects()
        var denied: [Kind: Subjects] = [:]
        /// The resources in the URLs, which are listed if the request fails.
        var named: [String] = []
        var referrers = AuditedReferrers()
        /// An NHS number that no Patient with another id had, in a state that the request has read.
        var unshared: String?

        /// Removes the clues whose lookups the request has made needless.
        mutating func settleClues(isOfService: Bool) {
            if isOfService {
                read.clues.markMessagesAsFiled(beside: written.clues)
                written.clues.markMessagesAsFiled(beside: read.clues)
            }
            guard let number = unshared else { return }
            // The request may have given the number to another Patient.
            for key in written.resources.keys where key.starts(with: "Patient/".utf8) {
                guard key.dropFirst(8).elementsEqual(number.utf8) else { return }
            }
            read.clues.markAsUnshared(number)
            written.clues.markAsUnshared(number)
        }
    }

    struct Checkpoint {
        fileprivate var own: State
        fileprivate var review: PolicyReview.State?
    }

    package let gatekeeper: any FHIRGatekeeper
    package let admission: FHIRAdmission
    /// nil if no policy applies.
    package let review: PolicyReview?
    private let emergencyReason: String?
    /// Without confinement, since a denied request is recorded under the patient that it asked about.
    private var db: Database { base.asServer(.audit) }
    private let base: Database
    private let state = Mutex(State())

    package convenience init(
        _ gatekeeper: any FHIRGatekeeper, _ admission: FHIRAdmission, on db: Database
    ) {
        self.init(gatekeeper, admission, on: db, policy: db.policy, emergencyReason: nil)
    }

    init(
        _ gatekeeper: any FHIRGatekeeper, _ admission: FHIRAdmission, on db: Database,
        policy: PolicyCheck?, emergencyReason: String?
    ) {
        self.emergencyReason = emergencyReason
        review = policy.map(PolicyReview.init)
        self.gatekeeper = gatekeeper
        self.admission = admission
        base = db
    }

    /// False if `flush` would neither record nor count anything.
    package var needsFlush: Bool {
        admission.auditsReads || admission.auditsWrites || review?.hasNotes == true
            || state.withLock { !$0.denied.isEmpty }
    }

    /// The notes so far, before reads whose results may be discarded. Nothing else of the request may run beside those.
    var checkpoint: Checkpoint { Checkpoint(own: state.withLock { $0 }, review: review?.notes) }

    func revert(to checkpoint: Checkpoint?) {
        if let own = checkpoint?.own { state.withLock { $0 = own } }
        if let notes = checkpoint?.review { review?.revert(to: notes) }
    }

    package func note(_ clues: @autoclosure () -> PatientClues, isWrite: Bool) {
        guard isWrite ? admission.auditsWrites : admission.auditsReads else { return }
        let clues = clues()
        noteClues(isWrite: isWrite) { $0.formUnion(clues) }
    }

    /// - Parameter add: runs only if the request is audited, and under a lock.
    package func noteClues(isWrite: Bool, _ add: (inout PatientClues) -> Void) {
        guard isWrite ? admission.auditsWrites : admission.auditsReads else { return }
        state.withLock { if isWrite { add(&$0.written.clues) } else { add(&$0.read.clues) } }
    }

    /// Whether `noteUnshared` could save the audit events a view of their own.
    package func wantsToKnowIfUnshared(_ number: String) -> Bool {
        (admission.auditsReads || admission.auditsWrites) && state.withLock { $0.unshared == nil }
            && NHSNumber.isValid(number)
    }

    /// For a number for which `PatientRecords.isUnshared` has held in the last run of a view of this base.
    package func noteUnshared(_ number: String) { state.withLock { $0.unshared = number } }

    /// For reads whose patients have been looked up already.
    package func note(patients: [String], resources: [Bytes] = []) {
        for key in resources { review?.noteRead(key, nil) }
        guard admission.auditsReads else { return }
        state.withLock { state in
            for id in patients { state.read.clues.add(patient: id) }
            for key in resources {
                state.read.resources[key, default: RecordUse()].formUnion(RecordUse(.read))
            }
        }
    }

    /// Adds the versions and subjects of resources that a partition has exported, one on each line.
    func noteExported(_ keys: [Bytes], lines: Bytes, omission: String?) {
        guard admission.auditsReads, !keys.isEmpty || omission != nil else { return }
        if let omission { state.withLock { $0.read.omission = omission } }
        for (key, line) in zip(keys, lines.split(separator: 0x0A)) {
            guard let tree = (try? JSONParser.parse(line))?.object else { continue }
            var use = RecordUse(.read, version: Self.version(of: tree))
            use.patients = Filing(tree).subjects
            state.withLock { $0.read.resources[key]?.formUnion(use) }
        }
    }

    /// - Parameter resource: the `Type/id` that a request, or an entry of a bundle, asks for.
    package func noteNamed(_ resource: String) {
        guard admission.auditsReads || admission.auditsWrites else { return }
        state.withLock { $0.named.append(resource) }
    }

    /// For an entry of a batch that has failed.
    package func noteAttempt(on resource: String, isWrite: Bool) {
        guard isWrite ? admission.auditsWrites : admission.auditsReads else { return }
        let (key, use) = (Bytes(resource.utf8), RecordUse(.attempt))
        state.withLock {
            if isWrite { $0.written.add(key, nil, use) } else { $0.read.add(key, nil, use) }
        }
    }

    /// - Parameter content: the whole resource; nil if there is none.
    func noteRead(
        _ key: Bytes, _ content: @autoclosure () -> JSONObject?, version: Revision? = nil
    ) {
        let filing = admission.auditsReads ? content().map(Filing.init) : nil
        review?.noteRead(key, filing ?? content().map(Filing.init))
        guard admission.auditsReads else { return }
        let version = version ?? filing.flatMap { Self.version(of: $0.tree) }
        state.withLock { $0.read.add(key, filing, RecordUse(.read, version: version)) }
    }

    package func noteRead(_ resource: Resource) {
        review?.noteRead(resource.record.key, Filing(resource.tree))
        guard admission.auditsReads else { return }
        let use = RecordUse(.read, version: resource.record.modRevision)
        state.withLock { $0.read.add(resource, use) }
    }

    package func noteRead(_ record: Record) {
        noteRead(record.key, Self.content(record), version: record.modRevision)
    }

    func noteRead(_ version: RecordVersion) {
        if let record = version.content { noteRead(record) } else { noteRead(version.key, nil) }
    }

    /// For a service that tells a caller without the right something that a restriction hides.
    package func noteRestrictionOverride() {
        // The base may audit only its reads, or only its writes.
        state.withLock {
            $0.read.overrides.insert(.restriction)
            $0.written.overrides.insert(.restriction)
        }
    }

    /// For a write whose sender has confirmed who a person is, although the details differ.
    package func noteMismatchOverride(reason: String) {
        state.withLock { $0.written.overrideReason = reason }
    }

    func noteWritten(_ key: Bytes, _ content: @autoclosure () -> Filing?, _ use: RecordUse) {
        guard admission.auditsWrites else { return }
        let content: Filing? = content()
        state.withLock { $0.written.add(key, content, use) }
    }

    /// For a version that the request has certainly written.
    func noteStored(_ resource: KeptResource, _ action: RecordUse.Action, at revision: Revision) {
        guard admission.auditsWrites else { return }
        state.withLock {
            $0.written.add(resource.key, resource.filing, RecordUse(action, version: revision))
            $0.referrers.noteStored(resource.filing, key: resource.key, at: revision)
        }
    }

    /// For a version that was replaced, deleted or erased.
    func noteWritten(_ record: Record, _ use: RecordUse) {
        noteWritten(record.key, Self.content(record).map(Filing.init), use)
    }

    /// Whether `noteReplaced` needs the key's previous version in a base that audits only reads. The entries of a Patient
    /// whose id is an NHS number need no link to it.
    func wantsReplaced(_ key: Bytes) -> Bool {
        admission.auditsReads && key.starts(with: "Patient/".utf8)
            && !NHSNumber.isValid(ResourceKey(key)?.id ?? "")
    }

    /// Files a Patient under the NHS numbers that it has lost, so that they still find its entries. A base that audits only
    /// reads gets the entry too, as a read.
    ///
    /// - Parameter new: nil if it is deleted or erased.
    func noteReplaced(_ old: Record, by new: @autoclosure () -> JSONObject?, _ use: RecordUse) {
        guard old.key.starts(with: "Patient/".utf8), let id = ResourceKey(old.key)?.id,
            !NHSNumber.isValid(id), let content = Self.content(old)
        else { return }
        var ended = Subjects()
        guard ended.clues.addNumbers(lostBy: content, key: old.key, becoming: new()) else { return }
        ended.add(old.key, Filing(content), use)
        state.withLock {
            if admission.auditsWrites {
                $0.written.formUnion(ended)
            } else {
                $0.read.formUnion(ended)
            }
        }
    }

    /// - Parameter resource: the `Type/id` that was asked for.
    package func noteDenial(
        of interaction: String, isWrite: Bool, outcome: FHIROutcome, resource: String?,
        asked: PatientClues
    ) {
        let kind = Kind(interaction: interaction, isWrite: isWrite, outcome: outcome)
        var subjects = Subjects()
        if let resource { subjects.add(Bytes(resource.utf8), nil, RecordUse(.attempt)) }
        subjects.clues.formUnion(asked)
        state.withLock { $0.denied[kind, default: Subjects()].formUnion(subjects) }
    }

    /// - Parameter destination: where a notification goes.
    /// - Parameter isOfService: an NHS service has served the request, so its Bundles are that service's messages.
    package func flush(
        _ interaction: String, isWrite: Bool, outcome: FHIROutcome, isFirst: Bool = true,
        destination: String? = nil, isOfService: Bool = false
    ) async -> FHIRFailure? {
        guard needsFlush else { return nil }
        var noted = State()
        state.withLock { swap(&$0, &noted) }
        if let review, review.hasNotes {
            let overrides = await review.conclude(in: db)
            noted.read.overrides.formUnion(overrides.read)
            noted.written.overrides.formUnion(overrides.written)
        }
        // A failed write is no read.
        if isWrite, !admission.auditsWrites { noted.named = [] }
        if outcome.isFailure {
            Self.foldFailure(&noted, isWrite: isWrite && admission.auditsWrites)
        }
        noted.settleClues(isOfService: isOfService)
        let needsEvent = isFirst && noted.denied.isEmpty
        let hasWritten = !noted.written.isEmpty
        if !noted.denied.isEmpty {
            for (kind, subjects) in noted.denied.sorted(by: {
                ($0.key.interaction, $0.key.outcome) < ($1.key.interaction, $1.key.outcome)
            }) {
                _ = await record(kind, subjects, isDenied: true)
            }
        }
        let found: [FoundPatients]? = hasWritten ? await lookUpTogether(noted) : nil
        if admission.auditsWrites, hasWritten || needsEvent && isWrite {
            let denial = await record(
                Kind(interaction: interaction, isWrite: true, outcome: outcome), noted.written,
                found: found?[0], referrers: noted.referrers)
            if let denial, denial.kind == .unrecorded, hasWritten, !outcome.isFailure {
                return FHIRFailure(denial)
            }
        }
        guard admission.auditsReads, !noted.read.isEmpty || needsEvent && !isWrite && !hasWritten,
            let denial = await record(
                Kind(interaction: interaction, isWrite: false, outcome: outcome), noted.read,
                found: found?[1], referrers: noted.referrers, destination: destination),
            !outcome.isFailure
        else { return nil }
        guard isWrite || interaction == "bundle" else {
            return FHIRFailure(denial)
        }
        // `unavailable` would tell the client that nothing was written.
        return FHIRFailure(.outcomeUnknown(reason: denial.message))
    }

    /// A request that fails returns no resource. It gets one event, which still names all its patients.
    private static func foldFailure(_ noted: inout State, isWrite: Bool) {
        noted.read.removeResources()
        for key in noted.named.map({ Bytes($0.utf8) }) where noted.denied.isEmpty {
            guard noted.written.resources[key] == nil, ResourceKey(key) != nil else { continue }
            noted.read.add(key, nil, RecordUse(.attempt))
        }
        if let kind = noted.denied.keys.first, noted.written.resources.isEmpty {
            noted.denied[kind]?.formUnion(noted.read)
            noted.denied[kind]?.formUnion(noted.written)
            (noted.read, noted.written) = (Subjects(), Subjects())
        } else if isWrite {
            noted.written.formUnion(noted.read)
            noted.read = Subjects()
        }
    }

    /// The reads and writes of one request mostly lead to the same records, so one view serves both of its events.
    ///
    /// - Returns: the patients of the writes, then those of the reads; nil leaves each event to its own lookup.
    private func lookUpTogether(_ noted: State) async -> [FoundPatients]? {
        let clues: [PatientClues] = [noted.written.openClues, noted.read.openClues]
        guard admission.auditsWrites, admission.auditsReads, clues.allSatisfy(\.needsLookup) else {
            return nil
        }
        return try? await db.withView(linearizable: false, isBrief: FHIRContext.isOnLoop) {
            [referrers = noted.referrers] in
            try $0.patientRecords.patients(fromEach: clues, knowing: referrers)
        }
    }

    /// - Parameter found: the result of the lookup, if it has been made.
    private func record(
        _ kind: Kind, _ subjects: Subjects, found: FoundPatients? = nil,
        referrers: AuditedReferrers = AuditedReferrers(), isDenied: Bool = false,
        destination: String? = nil
    ) async -> FHIRDenial? {
        let clues: PatientClues = subjects.openClues
        var event = FHIRAuditEvent(
            interaction: kind.interaction, isWrite: kind.isWrite, isDenied: isDenied,
            outcome: kind.outcome,
            resources: subjects.resources.keys.map { String(decoding: $0, as: UTF8.self) },
            patients: Array(clues.ids))
        if event.resources.count > 1 { event.resources.sort() }
        if event.patients.count > 1 { event.patients.sort() }
        (event.destination, event.emergencyReason) = (destination, emergencyReason)
        if !subjects.overrides.isEmpty {
            event.overrides = subjects.overrides.map(\.rawValue).sorted()
        }
        if let reason = subjects.overrideReason {
            event.overrides.append("patient-mismatch")
            event.overrideReason = reason
        }
        var failure: FHIRDenial?
        var owners = clues.owners
        if let found {
            (event.patients, event.omission, owners) = (found.ids, found.omission, found.owners)
        } else if clues.needsLookup {
            do throws(FHIRFailure) {
                // This node has applied all that the request has read or written.
                let found = try await db.withView(
                    linearizable: false, isBrief: FHIRContext.isOnLoop
                ) {
                    try $0.patientRecords.patients(from: clues, knowing: referrers)
                }
                (event.patients, event.omission, owners) = (found.ids, found.omission, found.owners)
            } catch {
                event.omission = error.diagnostics
                failure = FHIRDenial(
                    .unavailable, "The audit log cannot name the patients: \(error.diagnostics)")
            }
        }
        event.omission = event.omission ?? subjects.omission
        event.uses = subjects.resources
        for (key, patients) in owners { event.uses[key]?.add(patients: patients) }
        return await gatekeeper.record(event, admission) ?? failure
    }

    private static func version(of tree: JSONObject) -> Revision? {
        tree["meta"]?["versionId"]?.string.flatMap { Int64($0) }.map { Revision($0) }
    }

    private static func content(_ record: Record) -> JSONObject? {
        (try? JSONParser.parse(record.value))?.object
    }
}
