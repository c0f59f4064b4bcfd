import FHIRCore
import FHIRDatabase
import FHIRPath
import JSON
import RecordModel

/// SQL on FHIR 3.0, `$sql-export`: an export whose job also keeps the views (docs/formats/fhir-records.md).
extension FHIRService {
    static let exportedViewsMax = 32
    private static let exportedViewBytesMax = 512 << 10

    func startViewExport(_ sent: OperationCall) async throws -> FHIRAnswer {
        let parameters = try ViewParameters(sent, of: .export)
        guard sent.request.prefer.isAsync else {
            throw FHIRFailure(400, .required, "$sql-export needs the header Prefer: respond-async")
        }
        let outputs = try await outputs(of: parameters.call)
        var definitions = JSONObject()
        for (name, subject) in outputs { definitions[name] = subject.definition }
        var kept = JSONObject([
            "format": .string((parameters.format ?? .ndjson).rawValue),
            "header": .bool(parameters.hasHeader), "outputs": .object(definitions),
        ])
        kept["tracking"] = try parameters.call.text("clientTrackingId").map { .string($0) }
        let views = JSONValue.object(kept)
        guard views.serialized(upTo: Self.exportedViewBytesMax) != nil else {
            throw FHIRFailure(
                413, .tooLong, "The views of one export may have \(Self.exportedViewBytesMax) bytes"
            )
        }
        let (id, warning) = try await startExport(
            for: outputs.map(\.subject), parameters, keeping: views)
        var answer = FHIRAnswer(
            status: 202, body: Self.report(id, views, status: "accepted", base: sent.request.base))
        answer.headers["Content-Location"] = Self.statusURL(id, base: sent.request.base)
        answer.warning = warning
        return answer
    }

    private func outputs(of call: OperationCall) async throws(FHIRFailure) -> [(
        name: String, subject: ViewSubject
    )] {
        let listed = call.values("subject")
        guard (1...Self.exportedViewsMax).contains(listed.count) else {
            throw FHIRFailure(
                400, listed.isEmpty ? .required : .tooCostly,
                "$sql-export takes 1 to \(Self.exportedViewsMax) parameters named subject",
                expression: "subject")
        }
        var outputs: [(name: String, subject: ViewSubject)] = []
        for (number, parts) in listed.enumerated() {
            do throws(FHIRFailure) {
                var request = call.request
                request.query = []
                request.body = .json(["resourceType": "Parameters", "parameter": parts])
                let own = ViewParameters.renaming(try OperationCall(request))
                try own.allow(only: ViewOperation.subjectParts)
                let subject = try await subject(of: own)
                let name: String = try own.text("name") ?? subject.view.name ?? "view_\(number + 1)"
                guard !name.isEmpty, !outputs.contains(where: { $0.name == name }) else {
                    throw FHIRFailure(400, .invalid, "Each output needs a name of its own")
                }
                outputs.append((name, subject))
            } catch {
                var failure = error
                failure.diagnostics = "subject[\(number)]: \(error.diagnostics)"
                if failure.status != 400 || failure.expression == nil {
                    failure.expression = "subject"
                }
                if failure.code == .required { failure.code = .invalid }
                throw failure
            }
        }
        return outputs
    }

    private static func statusURL(_ id: String, base: String) -> String {
        "\(base)/$export-poll-status?_jobId=\(id)"
    }

    private static func parameter(_ name: String, _ type: String, _ text: String) -> JSONValue {
        .object(JSONObject([.init("name", .string(name)), .init("value" + type, .string(text))]))
    }

    private static func report(
        _ id: String, _ views: JSONValue, status: String, base: String, _ more: [JSONValue] = []
    ) -> JSONValue {
        let url = statusURL(id, base: base)
        var listed: [JSONValue] = [parameter("exportId", "String", id)]
        if let tracking = views["tracking"]?.string {
            listed.append(parameter("clientTrackingId", "String", tracking))
        }
        listed += [
            parameter("status", "Code", status), parameter("location", "Uri", url),
            parameter("cancelUrl", "Uri", url),
        ]
        return ["resourceType": "Parameters", "parameter": .array(listed + more)]
    }

    /// The export is complete at once, because its files are produced when they are requested.
    func viewExportResult(_ call: OperationCall) async throws -> FHIRAnswer {
        try call.allow(only: ["_jobId"])
        let (job, expiry) = try await exportJob(call, needsHistory: true)
        guard let views = job.views else { throw ExportJob.unknown }
        let (base, time) = (call.request.base, Moment.instant(microseconds: job.time))
        var more: [JSONValue] = [
            Self.parameter("_format", "Code", views["format"]?.string ?? ""),
            Self.parameter("exportStartTime", "Instant", time),
            Self.parameter("exportEndTime", "Instant", time),
            ["name": "exportDuration", "valueInteger": 0],
        ]
        for (number, output) in (views["outputs"]?.object?.members ?? []).enumerated() {
            let url = "\(base)/$sql-export-file?_jobId=\(job.id)&_file=\(number)"
            let parts: [JSONValue] = [
                Self.parameter("name", "String", output.name),
                Self.parameter("location", "Uri", url),
            ]
            more.append(["name": "output", "part": .array(parts)])
        }
        var answer = FHIRAnswer(
            status: 200, body: Self.report(job.id, views, status: "completed", base: base, more))
        answer.headers["Expires"] = Moment.httpDate(microseconds: expiry)
        return answer
    }

    func viewExportFile(_ call: OperationCall) async throws -> FHIRAnswer {
        try call.allow(only: ["_jobId", "_file"])
        let job = try await exportJob(call, needsHistory: true).job
        let outputs = job.views?["outputs"]?.object?.members ?? []
        guard let number = Int(try call.text("_file") ?? ""), outputs.indices.contains(number),
            let format = TableFormat(rawValue: job.views?["format"]?.string ?? "")
        else { throw FHIRFailure(404, .notFound, "The export's result lists no such file") }
        let table = Table(
            try ViewSubject(outputs[number].value).view, format: format,
            hasHeader: job.views?["header"] == true, listsRemovals: job.listsRemovals,
            base: job.base)
        return try await download(table, of: job, call.request)
    }
}
