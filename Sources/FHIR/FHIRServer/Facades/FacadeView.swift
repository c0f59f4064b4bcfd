import FHIRDatabase
import FHIRSearch
import Primitives
import RecordModel
import Sealing

/// One state of the base, as a facade reads it. Resources come out of it sealed, and its reads are not audited.
package struct FacadeView {
    /// What the last run of a view leaves for its task. They never use it at the same time.
    final class Run: @unchecked Sendable {
        /// The first NHS number that `patient` has looked up. The request is usually about it.
        var subject: String?
        var failure: (any Error)?
    }

    let unscreened: SearchView
    private let warnings: FacadeWarnings
    private let run: Run

    /// See `SealedResource.content`.
    package var content: Sealed<SearchView> { Sealed(unscreened) }

    init(_ view: SearchView, _ warnings: FacadeWarnings, run: Run) {
        (unscreened, self.warnings, self.run) = (view, warnings, run)
    }

    // MARK: Patients

    /// The response to a read then tells of the patient's marks, in this base and in the registry's.
    ///
    /// - Parameter withDetails: for `ResourceStore.doubt`. They take no further read.
    package func patient(_ number: String, withDetails: Bool = false) throws -> ResolvedPatient {
        if run.subject == nil { run.subject = number }
        var patient: ResolvedPatient = try relative(number, withDetails: withDetails)
        guard unscreened.hasMetMarks else { return patient }
        let marks: [RecoveryHold.Reason] =
            try unscreened.patientRecords.marks(on: number)
            + (unscreened.registry?.marks(on: number) ?? [])
        patient.marks = RecoveryHold.Reason.marks.filter(marks.contains)
        warnings.add(patient.marks, on: patient.identity?.ids ?? [number])
        return patient
    }

    /// A lookup without marks, as for somebody whom another patient's record names.
    package func relative(_ number: String, withDetails: Bool = false) throws -> ResolvedPatient {
        let records: PatientRecords = unscreened.patientRecords
        var patient = ResolvedPatient(try records.identity(ofNumber: number))
        if withDetails { patient.details = try records.details(of: patient.identity) }
        return patient
    }

    /// The Patient with this id, even if it has been merged into another.
    package func patientResource(_ id: String) throws -> SealedResource? {
        guard let found = try unscreened.patientRecords.patient(id) else { return nil }
        guard unscreened.holdReads != nil else { return SealedResource(found) }
        return SealedResource(try unscreened.flaggingReview(of: found, withTag: false))
    }

    /// Calls `body` with each Patient that matches, its own label and its score, until it returns false.
    package func trace(
        _ trace: Trace, at now: Int64,
        _ body: (SealedResource, Demographics.Confidentiality, Double) throws -> Bool
    ) throws {
        try unscreened.trace(trace, at: now) {
            try body(SealedResource($0), $1.confidentiality, $2)
        }
    }

    // MARK: Resources

    package func resource(_ key: Bytes) throws -> SealedResource? {
        try unscreened.resource(key).map(SealedResource.init)
    }

    /// - Parameter version: from `version(of:writtenWith:)`.
    package func resource(_ key: Bytes, writtenAt version: Revision) throws -> SealedResource? {
        try unscreened.resource(key, writtenAt: version).map(SealedResource.init)
    }

    /// The matches of one search parameter; nil if there are more than `countMax`, or finding them takes too long.
    package func find(_ type: String, _ name: String, _ value: String, countMax: Int) throws
        -> [SealedResource]?
    {
        guard let criterion = try unscreened.criterion(name, value, of: type) else { return [] }
        let found = try unscreened.find(type, [criterion], limit: countMax + 1)
        guard found.hits.count <= countMax, found.stoppedAt == nil else { return nil }
        return try found.hits.map { SealedResource(try $0.resource(in: unscreened)) }
    }

    /// Reads the matches one at a time, so that `body` can limit their size.
    package func forEach(
        _ type: String, matching parameters: [(name: String, value: String)],
        _ body: (SealedResource) throws -> Void
    ) throws {
        let criteria = try parameters.compactMap { try unscreened.criterion($0, $1, of: type) }
        for hit in try unscreened.findAll(type, criteria) {
            try body(SealedResource(hit.resource(in: unscreened)))
        }
    }

    // MARK: Versions and holds

    /// nil if the key has no value. A damaged or held resource has a version too.
    package func version(of key: Bytes) throws -> Revision? {
        try unscreened.record(key)?.modRevision
    }

    /// The version of a resource that was written with another record; nil if it has been erased.
    package func version(of resource: SealedResource, writtenWith key: Bytes) throws -> Revision? {
        try unscreened.version(of: resource.unscreened.record, writtenWith: key)
    }

    package func hasEverExisted(_ key: Bytes) throws -> Bool {
        try unscreened.lastVersion(of: key) != nil
    }

    /// Whether a recovery has undone a write under this NHS number. The view must have read its Patient's key.
    package func isMarked(_ number: String) throws -> Bool {
        try !unscreened.patientRecords.marks(under: [number]).isEmpty
    }

    package func wasRemovedByRetention(_ key: Bytes) throws -> Bool {
        try unscreened.lastVersion(of: key)?.isByRetention == true
    }

    package func holds(on key: Bytes) throws -> [RecoveryHold] { try unscreened.holds(on: key) }

    /// Makes the response warn that a hold has withheld a record.
    package func noteWithheld() { unscreened.holdReads?.hasWithheld = true }

    /// In microseconds; nil if the base has not been restored.
    package var restoreTime: Int64? { unscreened.restoreTime }

    package var probesMax: Int { unscreened.traits.probesMax }

    package func prefetch(_ keys: @autoclosure () -> [Bytes], withLastVersions: Bool = false) throws
    {
        try unscreened.prefetch(keys(), withLastVersions: withLastVersions)
    }

    // MARK: Records that are not resources

    /// Its key must start with `$`.
    package func record(_ key: Bytes) throws -> Record? {
        precondition(key.first == UInt8(ascii: "$"), "a facade's record has a resource's key")
        return try unscreened.record(key)
    }

    /// - Parameter prefix: it must start with `$`; nil for only the state of the base.
    package func serverRecords(under prefix: Bytes? = nil, limit: Int = 1) throws -> ServerRecords {
        precondition(
            prefix == nil || prefix?.first == UInt8(ascii: "$"),
            "a facade's record has a resource's key")
        return try ServerRecords(under: prefix, limit: limit, in: unscreened)
    }
}
