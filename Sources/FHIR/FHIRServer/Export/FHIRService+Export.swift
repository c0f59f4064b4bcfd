import AccessModel
import FHIRCore
import FHIRDatabase
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

extension FHIROperation {
    private static let bulkData = "http://hl7.org/fhir/uv/bulkdata/OperationDefinition/"

    static let exports = [
        export(of: nil, .system, definition: "export"),
        export(of: ["Patient"], .type, definition: "patient-export"),
        export(of: ["Group"], .instance, definition: "group-export"),
    ]

    /// The URLs that an export hands out. The CapabilityStatement does not list them.
    static let exportURLs: [FHIROperation] = bulkURLs + viewURLs

    private static let bulkURLs: [FHIROperation] = [
        .init(
            name: "export-poll-status", levels: [.system], methods: [.get, .delete], definition: "",
            changesState: true
        ) {
            try await $0.exportStatus($1)
        },
        .init(name: "export-file", levels: [.system], methods: [.get], definition: "") {
            try await $0.exportFile($1)
        },
    ]

    private static func export(of types: [String]?, _ level: Level, definition: String) -> Self {
        FHIROperation(
            name: "export", types: types, levels: [level], definition: bulkData + definition,
            changesState: true
        ) {
            try await $0.startExport($1)
        }
    }
}

extension FHIRService {
    private static let exportParameterBytesMax = 1 << 20
    /// Bulk Data Access 2.0, "Bulk Data Kick-off Request". The export is complete when this returns.
    func startExport(_ call: OperationCall) async throws -> FHIRAnswer {
        let request = call.request
        guard request.prefer.isAsync else {
            throw FHIRFailure(400, .required, "$export needs the header Prefer: respond-async")
        }
        let items = try Self.exportItems(call)
        let path = [request.base, call.type, call.id, "$export"].compactMap(\.self)
        let query = request.query.isEmpty ? "" : "?" + PercentCoding.encode(request.query)

        let (id, warning) = try await Exports(db).start(
            request: path.joined(separator: "/") + query, base: request.base,
            isSystemLevel: call.type == nil, group: call.id, items: items)
        let url = "\(request.base)/$export-poll-status?_jobId=\(id)"
        var answer = Self.accepted("The export's status is at \(url)")
        answer.headers["Content-Location"] = url
        answer.warning = warning
        return answer
    }

    static func accepted(_ text: String) -> FHIRAnswer {
        let issue: JSONValue = [
            "severity": "information", "code": "informational", "diagnostics": .string(text),
        ]
        return FHIRAnswer(
            status: 202, body: ["resourceType": "OperationOutcome", "issue": [issue]])
    }

    /// The parameters as text, with each `patient` as a relative reference.
    static func exportItems(_ call: OperationCall) throws(FHIRFailure) -> [QueryItem] {
        try call.allow(only: ExportParameters.names)
        var call = call
        let base = call.request.base + "/"
        for (number, parameter) in call.parameters.enumerated() where parameter.name == "patient" {
            let text = parameter.value["reference"]?.string ?? parameter.value.string ?? ""
            call.parameters[number].value = .string(String(text.trimmingPrefix(base)))
        }
        let items = try call.queryItems()
        guard PercentCoding.encode(items).utf8.count <= exportParameterBytesMax else {
            throw FHIRFailure(
                413, .tooLong,
                "The parameters of $export may have \(exportParameterBytesMax) bytes. Put the patients into a Group"
            )
        }
        return items
    }

}
