import FHIRCore
import FHIRDatabase
import FHIRPath
import FHIRSearch
import JSON

/// The parameters that `$sql-run` and `$sql-export` share (SQL on FHIR 3.0, "Common Operation Behavior").
struct ViewParameters: Sendable {
    /// The names in drafts of the specification, which deployed clients use.
    private static let earlierNames = [
        "view": "subject", "viewResource": "subjectResource", "viewReference": "subjectReference",
    ]

    /// With today's names, and with `_format` from the URL.
    private(set) var call: OperationCall
    private(set) var format: TableFormat?
    private(set) var hasHeader = true
    private(set) var listsRemovals = false
    private(set) var group: String?
    /// `patient` and `_since`, as `$export` takes them.
    private(set) var filters: [QueryItem] = []

    init(_ sent: OperationCall, of operation: ViewOperation) throws(FHIRFailure) {
        call = Self.renaming(sent)
        call.parameters += sent.request.query.filter { $0.name == "_format" }.map {
            ($0.name, .string($0.value))
        }
        try call.allow(only: operation.inputs)
        if let text = try call.text("_format") {
            format = TableFormat(parameter: text)
            guard format != nil else {
                let isNeverOffered: Bool =
                    text == "fhir" && operation.code == ViewOperation.export.code
                throw FHIRFailure(
                    400, isNeverOffered ? .invalid : .notSupported,
                    "_format: only csv, ndjson and json are supported",
                    expression: "_format")
            }
        }
        hasHeader = try call.flag("header") ?? true
        listsRemovals = try call.flag("removals") ?? false
        guard !listsRemovals || !call.values("_since").isEmpty else {
            throw FHIRFailure(400, .required, "removals needs _since", expression: "removals")
        }
        if let text = try call.text("group") {
            guard let key = ResourceKey(Array(text.utf8)), key.type == "Group" else {
                throw FHIRFailure(
                    400, .value, "group takes a reference such as Group/123", expression: "group")
            }
            group = key.id
        }
        var filtering = call
        filtering.parameters.removeAll { $0.name != "patient" && $0.name != "_since" }
        filters = try FHIRService.exportItems(filtering)
    }

    /// A body that is itself a ViewDefinition is the subject.
    static func renaming(_ call: OperationCall) -> OperationCall {
        var call = call
        call.parameters = call.parameters.map { (earlierNames[$0.name] ?? $0.name, $0.value) }
        if case .json(let body) = call.request.body, body["select"] != nil,
            call.parameters.last?.name == "resource"
        {
            call.parameters[call.parameters.count - 1].name = "subjectResource"
        }
        return call
    }

    var selectsPatients: Bool { group != nil || filters.contains { $0.name == "patient" } }
}

extension OperationCall {
    fileprivate func flag(_ name: String) throws(FHIRFailure) -> Bool? {
        guard let text = try text(name) else { return nil }
        guard let flag = Bool(text) else {
            throw FHIRFailure(400, .value, "\(name) takes true or false", expression: name)
        }
        return flag
    }

    /// The value of a parameter that may be given once. A reference to this server is made relative.
    func text(_ name: String) throws(FHIRFailure) -> String? {
        var own = self
        own.parameters.removeAll { $0.name != name }
        guard own.parameters.count <= 1 else {
            throw FHIRFailure(
                400, .notSupported, "Parameter '\(name)' may be given only once", expression: name)
        }
        guard let text = try own.queryItems().first?.value else { return nil }
        let isReference = name == "group" || name == "subjectReference"
        return isReference ? String(text.trimmingPrefix(request.base + "/")) : text
    }
}

extension TableFormat {
    /// A short name or a media type.
    init?(parameter: String) {
        // A plus sign that was not escaped has become a space.
        let type = HeaderElement(parameter.replacing("fhir ", with: "fhir+"))
        let found: TableFormat? =
            type.isNDJSON
            ? .ndjson
            : Self.allCases.first { $0.rawValue == type.name || $0.mediaType == type.name }
        guard let found else { return nil }
        self = found
    }

    var contentType: String { self == .csv ? mediaType + "; charset=utf-8" : mediaType }
}

/// What `Accept` says about the response to `$sql-run`.
enum TableAcceptance: Sendable {
    case any
    case preferring(TableFormat)
    /// Only a FHIR resource, for example.
    case nothing

    init(_ header: String?) {
        let ranges = HeaderElement.list(header).filter { $0.quality > 0 }
        let tables = ranges.filter { TableFormat(parameter: $0.name) != nil }
        let best = tables.max { $0.quality < $1.quality }
        if let format = best.flatMap({ TableFormat(parameter: $0.name) }) {
            self = .preferring(format)
        } else if ranges.isEmpty
            || ranges.contains(where: { $0.isWildcard || $0.name == "application/octet-stream" })
        {
            self = .any
        } else {
            self = ranges.contains { $0.name == "text/*" } ? .preferring(.csv) : .nothing
        }
    }
}
