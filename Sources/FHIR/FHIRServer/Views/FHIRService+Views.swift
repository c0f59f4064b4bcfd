import AccessModel
import FHIRCore
import FHIRDatabase
import FHIRPath
import FHIRSchema
import FHIRSearch
import JSON
import Primitives
import Threading

extension FHIROperation {
    /// `ViewOperation` has their definitions.
    static let views: [FHIROperation] = [
        .init(
            name: "sql-run", levels: [.system], definition: "", changesState: true
        ) {
            try await $0.runView($1)
        },
        .init(
            name: "sql-export", levels: [.system], methods: [.post],
            definition: "", changesState: true
        ) {
            try await $0.startViewExport($1)
        },
    ]

    /// The URLs that an export of views hands out.
    static let viewURLs: [FHIROperation] = [
        .init(name: "sql-export-result", levels: [.system], methods: [.get], definition: "") {
            try await $0.viewExportResult($1)
        },
        .init(name: "sql-export-file", levels: [.system], methods: [.get], definition: "") {
            try await $0.viewExportFile($1)
        },
    ]

    /// The operation that drafts of SQL on FHIR had at this path.
    static func viewOperation(_ suffix: String, under path: ArraySlice<String>) -> String? {
        guard path.isEmpty || path == ["ViewDefinition"] else { return nil }
        switch suffix {
        case "$viewdefinition-run", "$run": return "sql-run"
        case "$viewdefinition-export": return "sql-export"
        default: return nil
        }
    }
}

extension FHIRService {
    private static let patientFunctions: String = "getCurrentNhsNumber() and getPseudonym()"

    /// SQL on FHIR 3.0, `$sql-run`. Stored resources come from an export that lasts as long as the response.
    func runView(_ sent: OperationCall) async throws -> FHIRAnswer {
        let parameters = try ViewParameters(sent, of: .run)
        let (call, request) = (parameters.call, sent.request)
        var format: TableFormat = parameters.format ?? .ndjson
        switch request.acceptedTable {
        case .any: break
        case .preferring(let preferred): format = parameters.format ?? preferred
        case .nothing:
            throw FHIRFailure(
                406, .notSupported,
                "Rows are not sent in a FHIR resource. Accept text/csv, application/x-ndjson or application/json"
            )
        }
        guard let limit = Int(try call.text("_limit") ?? "\(Int.max)"), limit >= 0 else {
            throw FHIRFailure(400, .value, "_limit takes a number of rows", expression: "_limit")
        }
        let subject = try await subject(of: call)
        var table = Table(
            subject.view, format: format, hasHeader: parameters.hasHeader,
            listsRemovals: parameters.listsRemovals, base: request.base)
        table.limit = limit
        if !call.values("resource").isEmpty {
            guard !subject.view.looksUpPatients else {
                throw FHIRFailure(
                    400, .notSupported,
                    "\(Self.patientFunctions) apply to stored resources, and cannot be used with resource",
                    expression: "resource")
            }
            table.patients.key = request.pseudonymKey
            table.lines = try Self.lines(of: parameters)
            table.setTime(wallClockMicroseconds(), zone: db.settings.zone)
            var answer = try await TableDownload(table, from: nil, request, self).answer()
            answer.warning = subject.warning
            return answer
        }
        let (id, warning) = try await startExport(for: [subject], parameters)
        let export = TemporaryExport(id, Exports(db))
        do {
            let job = try await Exports(db).job(id, needsHistory: true).job
            var answer = try await download(table, of: job, request, ending: export)
            answer.warning = warning
            return answer
        } catch {
            await export.end()
            throw error
        }
    }

    /// The resources that the request itself holds. A Bundle stands for its entries.
    private static func lines(of parameters: ViewParameters) throws(FHIRFailure) -> Bytes {
        guard parameters.group == nil, parameters.filters.isEmpty else {
            throw FHIRFailure(
                400, .notSupported,
                "patient, group and _since select stored resources, and cannot be used with resource"
            )
        }
        var lines: Bytes = []
        for sent in parameters.call.values("resource") {
            let entries = sent["entry"]?.array?.compactMap { $0["resource"] } ?? []
            for resource in sent["resourceType"] == "Bundle" ? entries : [sent] {
                guard ResourceType.exists(resource["resourceType"]?.string ?? "") else {
                    throw FHIRFailure(
                        400, .value, "resource takes a resource of FHIR R4", expression: "resource")
                }
                resource.write(into: &lines)
                lines.append(UInt8(ascii: "\n"))
            }
        }
        return lines
    }

    /// Starts an export of the resources that the views read.
    ///
    /// - Parameter views: kept with the job.
    func startExport(
        for subjects: [ViewSubject], _ parameters: ViewParameters, keeping views: JSONValue? = nil
    ) async throws -> (id: String, warning: String?) {
        let types: [String] = Set(subjects.map(\.view.resource.name)).sorted()
        if parameters.selectsPatients,
            let outside = types.first(where: { !RecordTypes.all.contains($0) })
        {
            throw FHIRFailure(
                400, .notSupported,
                "patient and group cannot be used: \(outside) is not part of a patient's record")
        }
        if subjects.contains(where: \.view.looksUpPatients) {
            try access.require(.all(.search, of: "Patient"))
            guard !parameters.filters.contains(where: { $0.name == "_since" }) else {
                throw FHIRFailure(
                    400, .notSupported,
                    "A merge changes the results of \(Self.patientFunctions) without changing the resources. Run this view without _since",
                    expression: "_since")
            }
        }
        if parameters.group != nil { try access.require(.some(.search, of: "Group")) }
        let (call, base) = (parameters.call, parameters.call.request.base)
        do {
            let (id, warning) = try await Exports(db).start(
                request: "\(base)/$\(call.name)", base: base,
                isSystemLevel: !parameters.selectsPatients, group: parameters.group,
                items: types.map { QueryItem(name: "_type", value: $0) } + parameters.filters,
                views: views, listsRemovals: parameters.listsRemovals)
            let warnings: [String] = ([warning] + subjects.map(\.warning)).compactMap(\.self)
            return (id, warnings.isEmpty ? nil : warnings.joined(separator: ". "))
        } catch var failure as FHIRFailure {
            // A value that only selects data is not the request's target.
            if parameters.group != nil, failure.status == 404 || failure.code == .deleted {
                (failure.kind, failure.code, failure.expression) = (
                    .invalidRequest, .notFound, "group"
                )
                failure.version = nil
            } else if failure.status == 400, failure.code == .notFound {
                failure.expression = "patient"
            }
            throw failure
        }
    }

    /// The rows for a job's resources.
    func download(
        _ table: Table, of job: ExportJob, _ request: FHIRRequest,
        ending export: TemporaryExport? = nil
    ) async throws -> FHIRAnswer {
        let type = table.view.resource.name
        try access.require(.some(.search, of: type))
        // The holder of a key can find the number behind a pseudonym, so both need the same scope.
        if table.view.looksUpPatients { try access.require(.all(.search, of: "Patient")) }
        guard request.pseudonymKey != nil || !table.view.hasPseudonyms else {
            throw FHIRFailure(
                400, .required, "getPseudonym() needs your key in the header \(PseudonymKey.header)"
            )
        }
        guard request.pseudonymKey == nil || !table.writer.listsRemovals else {
            throw FHIRFailure(
                400, .notSupported,
                "removals lists ids, which may be NHS numbers, so it cannot be used with a key for pseudonyms"
            )
        }
        var (table, file): (Table, ExportFile?) = (table, nil)
        table.patients.key = request.pseudonymKey
        (table.base, table.namesResources) = (job.base, true)
        table.setTime(job.time, zone: db.settings.zone)
        if job.files.contains(type) { file = try Exports(db).open(type, of: job, after: nil) }
        var answer = try await TableDownload(table, from: file, request, self, ending: export)
            .answer()
        answer.headers["X-Transaction-Time"] = Moment.instant(microseconds: job.time)
        return answer
    }
}
