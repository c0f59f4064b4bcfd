import AccessModel
import FHIRCore
import FHIRDatabase
import FHIRSearch
import JSON
import RecordModel

extension DocumentContents {
    fileprivate var warnings: [(code: JSONValue, text: String)] {
        var found: [(JSONValue, String)] = []
        if !foreign.isEmpty {
            found.append(
                ("other-patient", "The document includes another patient's \(names(of: foreign))"))
        }
        if !incomplete.isEmpty {
            let text =
                "The document leaves out resources that are named in \(names(of: incomplete)). "
                + "Each has no literal reference, is not on this server, is another patient's, or you may not read it"
            found.append(("incomplete", text))
        }
        return found
    }

    private func names(of indexes: Set<Int>) -> String {
        let names: [String] = indexes.sorted().prefix(10).map {
            "\(resources[$0].key.type)/\(resources[$0].key.id)"
        }
        let more = indexes.count > names.count ? " and \(indexes.count - names.count) more" : ""
        return names.joined(separator: ", ") + more
    }
}

extension FHIRService {
    /// `Composition/id/$document`. It fails without the targets of the Composition's literal references, and warns of other gaps.
    func document(_ call: OperationCall) async throws(FHIRFailure) -> FHIRAnswer {
        try call.allow(only: ["persist"])
        guard try call.queryItems().allSatisfy({ $0.value == "false" }) else {
            throw FHIRFailure(
                400, .notSupported, "$document does not persist: POST its result to Bundle")
        }
        let base = call.request.base
        var document: FHIRAnswer = try await db.withAuditedView(base: base, for: .read) { view in
            let contents = try view.document(of: call.instance(in: view))
            var answer = FHIRAnswer(status: 200)
            var entries: [JSONValue] = []
            for resource in contents.resources {
                answer.count(resource)
                answer.documents += NamedDocument.all(of: resource.record)
                entries.append([
                    "fullUrl": .string("\(base)/\(resource.key.type)/\(resource.key.id)"),
                    "resource": resource.rendered,
                ])
            }
            let identifier: JSONValue = [
                "system": "urn:ietf:rfc:3986", "value": .string("urn:uuid:" + randomResourceID()),
            ]
            var bundle = JSONObject([
                "resourceType": "Bundle", "identifier": identifier, "type": "document",
                "timestamp": .string(Self.instantNow), "entry": .array(entries),
            ])
            let warnings = contents.warnings
            if !warnings.isEmpty {
                // A document cannot hold an OperationOutcome, and a header does not travel with it.
                let tags: [JSONValue] = warnings.map {
                    ["system": "urn:spine:document", "code": $0.code, "display": .string($0.text)]
                }
                bundle.set("meta", to: ["tag": .array(tags)], after: "resourceType")
                answer.warning = warnings.map(\.text).joined(separator: ". ")
            }
            answer.body = .object(bundle)
            return answer
        }
        guard let composition = document.body?["entry"]?.array?.first?["resource"]?.object
        else { return document }
        document.noteInBundle(await db.notices(on: [Database.patients(of: composition)])[0])
        return document
    }
}
