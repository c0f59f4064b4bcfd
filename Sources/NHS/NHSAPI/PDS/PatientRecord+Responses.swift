import FHIRDatabase
import FHIRCore
import FHIRSearch
import FHIRServer
import FHIRValidation
import JSON
import NHSRecords
import NHSStore
import Primitives
import RecordModel

/// The responses that show a patient.
extension PatientRecord {
    /// The response to a read.
    func response(_ store: ResourceStore) -> FacadeResponse {
        guard let text = spliced(for: .retrieval, store) else {
            return FacadeResponse(
                200, view(of: resource, version: version, store), headers: Self.headers(version))
        }
        return FacadeResponse(200, text: text, headers: Self.headers(version))
    }

    /// PDS's view of the record, as compact JSON.
    func text(for detail: PatientView.Detail, _ store: ResourceStore) -> Bytes {
        spliced(for: detail, store)
            ?? view(of: resource, version: version, for: detail, store).serialized()
    }

    /// Only an unrestricted patient's view is copied from the stored text.
    private func spliced(for detail: PatientView.Detail, _ store: ResourceStore) -> Bytes? {
        guard let stored = store.discloseText(of: resource, about: patient) else { return nil }
        return PatientView.text(ofUnrestricted: stored, version: version.rawValue, for: detail)
    }

    /// PDS's view of a version of one of the patient's records.
    func view(
        of source: SealedResource, version: Revision, for detail: PatientView.Detail = .retrieval,
        atLeast floor: Demographics.Confidentiality = .unrestricted, _ store: ResourceStore
    ) -> JSONValue {
        store.disclose(source, about: patient, as: PatientView.profile, atLeast: floor) {
            PatientView.resource(
                $0.json.object ?? JSONObject(), version: version.rawValue,
                confidentiality: $0.restriction, for: detail)
        }
    }

    private static func headers(_ version: Revision) -> [String: String] {
        ["ETag": "W/\"" + String(version.rawValue) + "\""]
    }

    /// The response to a write, which is possible only for an unrestricted patient.
    static func response(_ status: Int, written: JSONObject, _ version: Revision) -> FacadeResponse
    {
        FacadeResponse(
            status,
            PatientView.resource(
                written, version: version.rawValue, confidentiality: .unrestricted),
            headers: headers(version))
    }

    /// The response that a request got when it was applied; nil if it has not been. A restriction or invalidation since
    /// then applies to it too.
    ///
    /// - Parameter ifMatch: the version that an update names. If that is later than the one that the request wrote, the
    ///   client means to change the later version, and the old response would claim that it had.
    static func repeated(
        _ status: Int, _ receipt: Receipt, ifMatch: Revision? = nil, in view: FacadeView,
        _ store: ResourceStore
    ) throws
        -> FacadeResponse?
    {
        guard let number = try receipt.outcome(in: view)?.id else { return nil }
        let present = try PatientRecord(number: number, in: view)
        guard let own = try view.patientResource(number),
            let version = try view.version(of: own, writtenWith: receipt.key),
            own.createRevision <= version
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
        let body = present.view(
            of: written, version: version, atLeast: min(own.label, .veryRestricted), store)
        return FacadeResponse(status, body, headers: headers(version))
    }
}
