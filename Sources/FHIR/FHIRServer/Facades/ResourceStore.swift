import Synchronization
import AccessModel
import FHIRCore
import FHIRDatabase
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore
import SNOMED
import Threading

/// The FHIR layer as a facade uses it during one request. Writes are validated, indexed, versioned and audited like
/// those of `/fhir`. Reads give sealed resources, which `disclose` redacts and audits for a response.
package struct ResourceStore: Sendable {
    /// Changes that are applied together, and only if all conditions hold.
    package struct Changes: Sendable {
        var writes = WriteSet(keepsAttachmentURLs: true)

        package init() {}

        /// - Parameter method: `POST`, `PUT` or `PATCH`, for the resource's history.
        /// - Parameter origin: the version that it was made from, which may have documents.
        package mutating func put(
            _ resource: JSONValue, type: String, id: String, method: String,
            madeFrom origin: SealedResource? = nil
        ) throws(FHIRFailure) {
            var kept = try KeptResource(
                resource, type: type, id: id, method: .init(rawValue: method) ?? .put)
            // A service that sends a version has read the stored labels, or requires that there are none.
            if resource["meta"]?["versionId"] != nil { kept.keepsLabels = false }
            if let origin { kept.keepDocuments(of: origin.unscreened.record) }
            writes.resources.append(kept)
        }

        /// Adds a resource whose id came from `newID`. In a partitioned base that saves the commit of a claim.
        package mutating func create(_ resource: JSONValue, type: String, id: String)
            throws(FHIRFailure)
        {
            var kept = try KeptResource(resource, type: type, id: id, method: .post)
            kept.hasNewID = true
            require(kept.key, at: nil)
            writes.resources.append(kept)
        }

        /// Updates a resource if it is unchanged since it was read. It keeps its `meta`.
        package mutating func replace(_ sealed: SealedResource, with resource: JSONValue)
            throws(FHIRFailure)
        {
            let old: Resource = sealed.unscreened
            var tree = try KeptResource.checked(resource, type: old.key.type)
            // `KeptResource` cleans up a `meta` that has a version. Without a stored one, nothing would remain of it.
            tree["meta"] = old.tree["meta"] == nil ? nil : old.rendered["meta"]
            require(old.record.key, at: old.record.modRevision)
            var kept = try KeptResource(
                .object(tree), type: old.key.type, id: old.key.id, method: .put)
            // The labels are taken from `old`, and not read again.
            kept.keepsLabels = false
            kept.keepDocuments(of: old.record)
            writes.resources.append(kept)
            writes.replaced[old.record.key] = old
        }

        package mutating func delete(_ key: Bytes) { writes.deletions.append(key) }

        /// Writes a record that is not a resource. Its key must start with `$`.
        package mutating func put(record key: Bytes, _ value: JSONValue) {
            precondition(key.first == UInt8(ascii: "$"), "a facade's record has a resource's key")
            writes.records.append(PutRequest(key: key, value: value.serialized()))
        }

        /// - Parameter version: nil if the key must not exist.
        package mutating func require(_ key: Bytes, at version: Revision?) {
            writes.compares += (version.map(Precondition.version) ?? .absent).compares(key)
        }

        /// The patient's records must be unchanged, if they are in this base.
        package mutating func require(_ patient: PatientIdentity?) {
            if let patient, patient.ids.count > 1, patient.versions.isEmpty {
                writes.mergedInRegistry = patient.numbers
            }
            for (id, version) in zip(patient?.ids ?? [], patient?.versions ?? []) {
                writes.observed += Precondition.version(version).compares(
                    KeptResource.key("Patient", id))
            }
        }

        /// The same, and the checks of the write use the patient's record that it replaces without reading it again.
        package mutating func require(_ patient: PatientIdentity?, replacing old: SealedResource) {
            require(patient)
            let conditions: [Compare] = writes.observed
            let pins: [Compare] = Precondition.version(old.version).compares(old.key)
            guard pins.allSatisfy({ conditions.contains($0) }) else { return }
            writes.replaced[old.key] = old.unscreened
        }

        /// No key under the prefix may have been put after the revision.
        package mutating func require(prefix: Bytes, unchangedSince revision: Revision) {
            writes.compares.append(
                Compare(
                    range: .prefix(prefix), relation: .less, target: .modRevision(revision.next)))
        }
    }

    /// How often a write starts again because a record that it depends on has changed.
    package static let attemptsMax = 20

    /// A service applies its own rules of access, so this is neither confined nor screened. It must stay internal.
    let service: FHIRService
    let caller: Database
    private let warnings: FacadeWarnings
    /// The URL of `/fhir`.
    let base: String
    /// The service whose API has received the request.
    private let owner: RecordOwner?
    /// The request searches the registry, so it is about no NHS number that its views look up.
    private let listsPatients: Bool
    /// Set by `withRelease`.
    var confirmedRelease: Result<Release?, FHIRFailure>?

    init(
        service: FHIRService, base: String, owner: RecordOwner? = nil, wantsMarks: Bool = false,
        listsPatients: Bool = false
    ) {
        (self.owner, self.listsPatients) = (owner, listsPatients)
        warnings = FacadeWarnings(wantsMarks: wantsMarks)
        var own = service
        own.db = service.db.acting(
            for: .server(.service, actor: service.access.actor), audit: service.audit
        ).relaxingHolds(to: .service)
        (self.service, caller, self.base) = (own, service.db, base)
    }

    /// Adds to the response's header `Warning`.
    package func warn(_ text: String) { warnings.add(text) }

    /// Tells of a doubt about a read's response, in its body and its header `Warning`.
    package func warnInBody(_ text: String) { warnings.add(notice: text) }

    /// The same, if the patient's NHS number is invalidated.
    package func warnIfInvalidated(_ patient: ResolvedPatient) {
        guard patient.identity?.isInvalidated == true else { return }
        warn(RecoveryHold.Reason.invalidation.notice)
        warnings.add([.invalidation])
    }

    /// For a response that is made from a resource which awaits its review.
    func warnOfReview() { warnings.add([.mergeWrite]) }

    var hasMarks: Bool { warnings.noted.withLock { !$0.marked.isEmpty } }

    func addingWarnings(to response: FacadeResponse) -> FacadeResponse {
        guard let noted = warnings.noted.withLock({ $0.isEmpty ? nil : $0 }) else {
            return response
        }
        var warned = response
        if !noted.marked.isEmpty {
            warned.body = noted.marked.adding(to: response.body, listsPatients: listsPatients)
        }
        for text in noted.texts.sorted() {
            warned.headers["Warning"] =
                (warned.headers["Warning"].map { $0 + ", " } ?? "") + "299 - \"\(text)\""
        }
        return warned
    }

    /// Microseconds since 1970, by this node's clock.
    package static var now: UInt64 { wallClockMicroseconds() }
    package var now: UInt64 { Self.now }

    /// Of dates that have none.
    package var zone: LocalZone { service.db.zone }

    /// A FHIR id that is never returned twice.
    package func newID() -> String { service.db.newID() }

    /// The same for a resource that is filed under an NHS number.
    package func newID(prefix: String, for number: String) -> String {
        service.db.newID(prefix: prefix, for: number)
    }

    /// Runs `body` on the newest state, after one read-index round. It may be run twice.
    ///
    /// - Throws: what `body` throws, with the errors of the search and the store as `FHIRFailure`.
    package func read<Value: Sendable>(
        hints: ReadHints = ReadHints(), _ body: @escaping @Sendable (FacadeView) throws -> Value
    ) async throws -> Value {
        let slot = ResultSlot<Value>()
        try await withView(linearizable: true, hints: hints) { slot.value = try body($0) }
        return slot.take()
    }

    /// Whether this member has the whole base, as `readLocally` needs.
    package var canReadLocally: Bool { !service.db.isPartitioned }

    /// Whether a view looks patients up in another base.
    package var hasRemoteRegistry: Bool { service.db.hasRemoteRegistry }

    /// As `read`, but without a round of this base, so the view may miss acknowledged writes. Its lookups in another base
    /// are still current. No response may depend on the result, unless a commit has compared all that it depends on.
    package func readLocally<Value: Sendable>(
        hints: ReadHints = ReadHints(), _ body: @escaping @Sendable (FacadeView) throws -> Value
    ) async throws -> Value {
        let slot = ResultSlot<Value>()
        try await withView(linearizable: false, hints: hints) { slot.value = try body($0) }
        return slot.take()
    }

    /// It also makes the audit log's lookup of the request's NHS number, which would otherwise need another view.
    private func withView(
        linearizable: Bool, hints: ReadHints,
        _ body: @escaping @Sendable (FacadeView) throws -> Void
    ) async throws {
        let run = FacadeView.Run()
        let audit: RequestAudit? = listsPatients ? nil : service.audit
        try await service.db.withBriefView(base: base, linearizable: linearizable, hints: hints) {
            [warnings] view in
            defer {
                if view.holdReads?.hasWithheld == true { warnings.add(notice: HoldScreen.notice) }
            }
            run.failure = nil
            run.subject = nil
            let shown = FacadeView(view, warnings, run: run)
            do { try body(shown) } catch
                where !(error is SearchError || error is RecordReadFailure)
            {
                run.failure = error
            }
            if let number = run.subject.take(), audit?.wantsToKnowIfUnshared(number) == true,
                try view.patientRecords.isUnshared(number)
            {
                run.subject = number
            }
        }
        // The reads of an earlier run may have been cut short.
        if let number = run.subject { audit?.noteUnshared(number) }
        if let error = run.failure { throw error }
    }

    /// One page of a FHIR search. Unlike a view's search, it has no limit on the matches in other partitions.
    ///
    /// - Parameter page: the `next` of the previous page.
    package func search(
        _ type: String, _ parameters: [(name: String, value: String)], page: String? = nil
    ) async throws(FHIRFailure) -> (resources: [SealedResource], next: String?) {
        let items: [QueryItem] =
            parameters.map { QueryItem(name: $0.name, value: $0.value) }
            + (page.map { [QueryItem(name: "_page", value: $0)] } ?? [])
        var request = try SearchsetRequest(.type(type), items, base: base, service.limits)
        request.isBrief = FHIRContext.isOnLoop
        let found = try await service.db.acting(for: service.access).search(request)
        found.notices.forEach(warnInBody)
        warnings.add(found.marks)
        return (found.matches.map(SealedResource.init), found.next)
    }

    package var clusterLevel: ClusterLevel { service.db.clusterLevel }

    /// Notes the patient of a write for the audit log, in case it is refused or repeated.
    package func noteWrite(nhsNumber: String) {
        var clues = PatientClues()
        clues.add(nhsNumber: nhsNumber)
        service.audit?.note(clues, isWrite: true)
    }

    /// The same for the patient of a stored `Type/id`.
    package func noteWrite(about resource: String) {
        var clues = PatientClues()
        clues.add(resource: resource)
        service.audit?.note(clues, isWrite: true)
    }

    /// Looks up an NHS number. In a view, use `FacadeView.patient`.
    package func patient(_ number: String) async throws(FHIRFailure) -> ResolvedPatient {
        guard warnings.wantsMarks else {
            return ResolvedPatient(try await service.db.identity(of: number))
        }
        let (identity, marks) = try await service.db.markedIdentity(of: number)
        if !marks.isEmpty { warnings.add(marks, on: identity?.ids ?? [number]) }
        return ResolvedPatient(identity)
    }

    /// `Database.transact`, which passes on the errors of the attempt as they are.
    package func transact<Value>(_ attempt: () async throws -> Value?) async throws -> Value {
        try await service.db.transact(retries: Self.attemptsMax - 1) {
            () -> Result<Value, any Error>? in
            do { return try await attempt().map { .success($0) } } catch { return .failure(error) }
        }.get()
    }

    /// Validates a resource as `commit` would, and stores nothing.
    ///
    /// - Returns: the issues that would not prevent the write.
    package func validate(_ resource: JSONValue, type: String, id: String, wantsWarnings: Bool)
        async throws(FHIRFailure) -> [JSONValue]
    {
        let kept = try KeptResource(resource, type: type, id: id, method: .post)
        return try await Validation(service.db).validate(
            [kept], base: base, wantsWarnings: wantsWarnings
        )
        .flatMap(\.asWarnings)
    }

    /// - Returns: the version of the first resource; nil if a condition failed and nothing was written.
    package func commit(_ changes: Changes) async throws(FHIRFailure) -> Revision? {
        if let owner, !service.settings.beginWrite(owner, service.db.mount) {
            throw FHIRFailure(.unavailable(reason: "the base of \(owner.name) is being changed"))
        }
        defer { owner.map(service.settings.endWrite) }
        let committed = try await service.db.commit(
            changes.writes, base: base, subscriptions: service.subscriptionRules)
        guard committed.succeeded else { return nil }
        if let text = committed.warning { warn(text) }
        return committed.applied.revision
    }
}
