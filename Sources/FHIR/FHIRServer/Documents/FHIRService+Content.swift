import FHIRDatabase
import JSON
import Primitives
import RecordModel

extension FHIROperation {
    static let content = FHIROperation(
        name: "content", levels: [.instance, .version], methods: [.get],
        definition: "urn:spine:operation:content"
    ) {
        try await $0.content($1)
    }
}

extension FHIRService {
    /// `$content`: one attachment that is in the bucket. It is a read of the resource, and the response's body is a Binary
    /// that stands for the content.
    fileprivate func content(_ call: OperationCall) async throws(FHIRFailure) -> FHIRAnswer {
        try call.allow(only: ["sha256"])
        guard call.parameters.count == 1, let digest = call.parameters[0].value.string,
            Hex.decode(digest)?.count == 32
        else {
            throw FHIRFailure(
                400, .required,
                "$content needs one parameter sha256: the value of the extension \(DocumentMarker.url)"
            )
        }
        let (type, id) = (call.type ?? "", call.id ?? "")
        let sealed: SealedRecord =
            if let version = call.version { try await db.read(type, id, version: version) } else {
                try await db.read(type, id)
            }
        let record: Record = sealed.disclose()
        guard let document = try NamedDocument.shown(in: record)[digest],
            let element = DocumentMarker.elements(in: try KeptResource.rendered(record)).first(
                where: { DocumentMarker.digest(in: $0) == digest })
        else {
            throw FHIRFailure(
                404, .notFound,
                "Version \(record.modRevision) of \(type)/\(id) has no content with this digest in the document bucket"
            )
        }
        var binary = JSONObject(["resourceType": "Binary"])
        binary["contentType"] = element["contentType"]
        var answer = FHIRAnswer(
            status: 200, body: .object(DocumentMarker.marking(binary, digest: digest)))
        (answer.version, answer.lastModified) = (record.modRevision, record.timestamp)
        (answer.bytesRead, answer.documents) = (record.value.count, [document])
        return answer
    }
}
