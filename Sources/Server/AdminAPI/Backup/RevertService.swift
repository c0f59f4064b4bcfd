import AccessControl
import struct Foundation.Data
import Primitives
import RPC
import RecordModel
import RecordStore
import Routing
import StoreAPI
import SwiftProtobuf
import WireProtocol

/// `spine.v1.Backup/Reinstate`, through which `backup revert` writes and deletes FHIR resources below cluster level 4.
package struct RevertService: StoreService {
    /// The patients of a resource's new value and of its stored one; nil if the key is not a resource's.
    package typealias Patients =
        @Sendable (_ key: Bytes, _ value: Bytes?, RecordReader) throws -> (
            ids: [String], omission: String?
        )?

    private let secured: SecuredStore
    private let patients: Patients

    package var store: any Store { secured }

    package init(store: SecuredStore, patients: @escaping Patients) {
        secured = store
        self.patients = patients
    }

    package var methods: [String: RPCMethod] {
        [
            MethodPath.Backup.reinstate: unary(Spine_V1_ReinstateRequest.self, limits: .command()) {
                request, call throws(EtcdError) in
                let named = try call.keyspace()
                let context = call.context(named == .default ? .fhir : named)
                Task {
                    do {
                        call.succeed(try await reinstate(request, context))
                    } catch {
                        let refusal: EtcdError =
                            error as? EtcdError ?? (error as? NodeError).map(EtcdError.init)
                            ?? .precondition("\(error)")
                        call.fail(refusal)
                    }
                }
            }
        ]
    }

    private func reinstate(_ request: Spine_V1_ReinstateRequest, _ context: RequestContext)
        async throws -> Spine_V1_ReinstateResponse
    {
        let malformed = EtcdError.malformed("the request must hold one version of a FHIR resource")
        let versions = try VersionRow.decodeAll(Bytes(request.row))
        guard versions.count == 1, request.expectedModRevision >= 0 else { throw malformed }
        guard context.keyspace.isFHIR else {
            throw EtcdError.malformed("keyspace \(context.keyspace) is not a FHIR base")
        }
        let key = versions[0].key
        var value: Bytes?
        var write = RecordModel.Operation.deleteRange(DeleteRangeRequest(range: .key(key)))
        if case .put(let record) = versions[0].kind {
            guard record.contentType.isEmpty, !record.terms.isEmpty else { throw malformed }
            let checksum = RecordChecksum.of(
                key: key, value: record.value, contentType: Bytes(), terms: record.terms)
            write = .put(
                PutRequest(key: key, value: record.value, terms: record.terms, checksum: checksum))
            value = record.value
        }
        // The replaced version may be filed under another patient, whose record changes too.
        let found = try await store.reading(.linearizable, context) { [value] in
            try self.patients(key, value, $0)
        }
        guard let patients = found else { throw malformed }
        let unchanged = Compare(
            range: .key(key), relation: .equal,
            target: .modRevision(Revision(request.expectedModRevision)))
        var response = Spine_V1_ReinstateResponse()
        response.written = try await secured.revert(
            TxnRequest(compares: [unchanged], success: [write]), patients: patients.ids,
            omission: patients.omission,
            context)
        return response
    }
}
