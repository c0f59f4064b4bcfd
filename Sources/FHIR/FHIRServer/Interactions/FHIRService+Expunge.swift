import FHIRSearch
import JSON
import Primitives
import RecordModel

extension FHIRService {
    /// The newest versions whose patients the audit event names.
    private static let auditedVersionsMax = 100

    /// `$expunge`: erases one resource with all its versions and index rows. References to it are not checked.
    func expunge(_ call: OperationCall) async throws(FHIRFailure) -> FHIRAnswer {
        try call.allow(only: [])
        let key = KeptResource.key(call.type ?? "", call.id ?? "")
        let name = String(decoding: key, as: UTF8.self)
        if let audit,
            let denial = await audit.gatekeeper.authorizeExpunge(audit.admission, resource: name)
        {
            throw FHIRFailure(denial)
        }
        if let audit, audit.admission.auditsWrites {
            // One version at a time, since each may be large.
            var before: Revision?
            for _ in 0..<Self.auditedVersionsMax {
                guard let version = try await lastVersion(of: key, before: before) else {
                    break
                }
                if case .put(let record) = version.kind { audit.noteWritten(record) }
                before = version.modRevision
            }
        }
        let count = try await erase(key)
        if settings.partitioned != nil, SharedDefinitions.types.contains(call.type ?? "") {
            _ = try await execute(
                TxnRequest(success: [.put(PutRequest(key: DefinitionLease.changeKey, value: []))]))
            await outlastDefinitionLeases()
        }
        guard count > 0 else { throw FHIRFailure(404, .notFound, "\(name) is not known") }
        let parameter: JSONValue = ["name": "count", "valueInteger": .number(String(count))]
        return FHIRAnswer(
            status: 200, body: ["resourceType": "Parameters", "parameter": [parameter]])
    }

    /// - Returns: the number of versions.
    func erase(_ key: Bytes) async throws(FHIRFailure) -> Int {
        if settings.partitioned != nil {
            return try await call(ExpungeCall(key: key), in: partition(of: key))
        }
        do { return try await records.expunge(key) } catch {
            guard case .refused(.changeTooLarge) = error else { throw FHIRFailure(error) }
            throw FHIRFailure(
                422, .tooCostly,
                "\(String(decoding: key, as: UTF8.self)) has too many versions to erase in one step; nothing was erased"
            )
        }
    }
}
