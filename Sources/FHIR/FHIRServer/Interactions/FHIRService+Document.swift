import AccessModel
import FHIRCore
import FHIRDatabase
import FHIRSearch
import JSON
import RecordModel

extension FHIRService {
    /// `Composition/id/$document`. The document is complete, or the request fails.
    func document(_ call: OperationCall) async throws(FHIRFailure) -> FHIRAnswer {
        try call.allow(only: ["persist"])
        guard try call.queryItems().allSatisfy({ $0.value == "false" }) else {
            throw FHIRFailure(
                400, .notSupported, "$document does not persist: POST its result to Bundle")
        }
        let base = call.request.base
        return try await db.withView(base: base, for: .read) { view in
            let contents = try DocumentContents(of: readInstance(call, in: view), in: view)
            if let missing = contents.unresolved.first {
                throw FHIRFailure(
                    422, .incomplete,
                    "The document would be incomplete: \(missing) is not on this server, or you may not read it"
                )
            }
            var answer = FHIRAnswer(status: 200)
            var entries: [JSONValue] = []
            for resource in contents.resources {
                if !entries.isEmpty { audit?.noteRead(resource) }
                answer.bytesRead += resource.record.value.count
                entries.append([
                    "fullUrl": .string("\(base)/\(resource.key.type)/\(resource.key.id)"),
                    "resource": resource.rendered,
                ])
            }
            let identifier: JSONValue = [
                "system": "urn:ietf:rfc:3986", "value": .string("urn:uuid:" + randomResourceID()),
            ]
            answer.body = [
                "resourceType": "Bundle", "identifier": identifier, "type": "document",
                "timestamp": .string(Self.instantNow), "entry": .array(entries),
            ]
            return answer
        }
    }
}
