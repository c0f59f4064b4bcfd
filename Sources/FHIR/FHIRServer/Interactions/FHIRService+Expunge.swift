import FHIRDatabase
import FHIRSearch
import JSON
import Primitives
import RecordModel

extension FHIRService {
    /// `$expunge`: erases one resource with all its versions and index rows. References to it are not checked.
    func expunge(_ call: OperationCall) async throws(FHIRFailure) -> FHIRAnswer {
        try call.allow(only: [])
        let count = try await db.expunge(call.type ?? "", call.id ?? "")
        let parameter: JSONValue = ["name": "count", "valueInteger": .number(String(count))]
        return FHIRAnswer(
            status: 200, body: ["resourceType": "Parameters", "parameter": [parameter]])
    }

}
