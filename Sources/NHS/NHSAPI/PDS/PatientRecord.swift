import FHIRDatabase
import FHIRCore
import FHIRSearch
import FHIRServer
import FHIRValidation
import JSON
import NHSRecords
import Primitives
import RecordModel

/// The record that an NHS number stands for: its own, or the one that has superseded it.
struct PatientRecord: Sendable {
    let resource: Resource
    let identity: PatientIdentity

    /// The strictest of all the patient's records.
    var confidentiality: Demographics.Confidentiality { identity.restriction }
    var number: String { resource.key.id }
    var version: Revision { resource.record.modRevision }

    static func key(_ number: String) -> Bytes { Bytes("Patient/\(number)".utf8) }

    /// - Throws: 404 if there is no such record, or it has been invalidated.
    init(number: String, in view: SearchView) throws {
        let records: PatientRecords = view.patientRecords
        guard let identity = try records.identity(ofNumber: number),
            let resource = try records.patient(identity.current)
        else {
            throw ServiceError(.notFound, "No patient has the NHS number \(number)")
        }
        do { try identity.requireNoHold(among: [.invalidation, .erasure]) } catch {
            view.holdReads?.hasWithheld = true
            throw error
        }
        guard identity.currentNumber != nil else {
            throw ServiceError(
                .invalidated,
                "The record has been invalidated, and no valid record with an NHS number has superseded it"
            )
        }
        (self.resource, self.identity) = (resource, identity)
    }

    /// nil in place of the 404.
    static func surviving(_ first: Resource, in view: SearchView) throws -> PatientRecord? {
        do { return try PatientRecord(number: first.key.id, in: view) } catch is ServiceError {
            return nil
        }
    }

    /// The response to a read. Only an unrestricted patient's is copied from the stored text.
    var response: FacadeResponse {
        guard confidentiality == .unrestricted, let stored = resource.index,
            let text = PatientView.text(ofUnrestricted: stored, version: version.rawValue)
        else { return Self.response(200, resource.tree, version, confidentiality) }
        return FacadeResponse(200, text: text, headers: Self.headers(version))
    }

    private static func headers(_ version: Revision) -> [String: String] {
        ["ETag": "W/\"" + String(version.rawValue) + "\""]
    }

    /// The response to a read or a write.
    static func response(
        _ status: Int, _ stored: JSONObject, _ version: Revision,
        _ confidentiality: Demographics.Confidentiality
    )
        -> FacadeResponse
    {
        FacadeResponse(
            status,
            PatientView.resource(
                stored, version: version.rawValue, confidentiality: confidentiality),
            headers: headers(version))
    }

    /// The response that a request got when it was applied; nil if it has not been. A restriction or invalidation since
    /// then applies to it too.
    ///
    /// - Parameter ifMatch: the version that an update names. If that is later than the one that the request wrote, the
    ///   client means to change the later version, and the old response would claim that it had.
    static func repeated(
        _ status: Int, _ receipt: Receipt, ifMatch: Revision? = nil, in view: SearchView,
        _ store: ResourceStore
    ) throws
        -> FacadeResponse?
    {
        guard let number = try receipt.outcome(in: view)?.id else { return nil }
        let present = try PatientRecord(number: number, in: view)
        guard let own = try view.patientRecords.patient(number),
            let version = try view.version(of: own.record, writtenWith: receipt.key),
            own.record.createRevision <= version
        else {
            throw ServiceError(
                .notFound, "The request was applied, but the patient has been deleted since")
        }
        if let ifMatch, ifMatch > version {
            throw ServiceError(
                .invalidValue,
                "The request with this X-Request-ID was applied as version \(version). To update a later version, use a new X-Request-ID"
            )
        }
        guard let written = try view.resource(key(number), writtenAt: version) else {
            throw ServiceError(
                .notFound, "The request was applied, but the version that it wrote has been erased")
        }
        store.noteRead(written)
        let label = max(Demographics.Confidentiality(own.tree), present.confidentiality)
        return response(
            status, written.tree, version, min(label, .veryRestricted))
    }
}
