import FHIRCore
import FHIRDatabase
import JSON
import Primitives
import RecordModel

/// A request to the FHIR service, whether it came by HTTP or as an entry of a batch.
struct FHIRRequest: Sendable {
    typealias Method = FHIRMethod

    enum Body: Sendable {
        case none
        case json(JSONValue)
        /// An RFC 6902 document.
        case jsonPatch(JSONValue)
        /// Of `_search`.
        case form([QueryItem])
    }

    var method: Method
    var route: FHIRRoute
    var query: [QueryItem] = []
    var ifMatch: String?
    var ifNoneMatch: String?
    var ifNoneExist: String?
    /// Microseconds since 1970.
    var ifModifiedSince: Int64?
    /// Only for an operation.
    var acceptLanguage: String?
    var prefer = Preferences()
    var body: Body = .none
    var provenance: SentProvenance?
    /// `X-Merge-Override`.
    var mergeOverride: String?
    /// The content that the marker in `body` names, which the server has received with it.
    var uploaded: StoredDocument?
    /// The response is compact JSON, so a read or a search may set `FHIRAnswer.text`.
    var takesStoredText = false
    /// For an entry of a batch: the result of `Database.readAhead`.
    var readAhead: [Bytes: SealedRecord]?
    var acceptedTable = TableAcceptance.any
    var pseudonymKey: PseudonymKey?
    /// What full URLs start with, without a slash at the end.
    var base: String

    /// Whether it changes only the version that `If-Match` names.
    var namesVersion: Bool { ifMatch != nil && ifMatch != "*" }

    /// The resource of the body.
    func resource() throws(FHIRFailure) -> JSONValue {
        if case .json(let value) = body { return value }
        throw FHIRFailure(400, .required, "\(method.rawValue) needs a resource")
    }
}

/// The `Prefer` header (FHIR R4 "RESTful API", "Prefer").
struct Preferences: Sendable {
    enum Returning: Sendable { case minimal, representation, operationOutcome }

    /// nil: the client didn't say.
    var returning: Returning?
    /// Unknown parameters are refused, unless `handling=lenient` asks to ignore them.
    var isStrict = true
    var isAsync = false
    /// A search reports its plan in `X-Search-Plan`.
    var explains = false
    /// An export file has lines at which its download can resume.
    var checkpoints = false
    /// The client of a view checks the last line for an OperationOutcome, so a failure need not abort the connection.
    var takesErrorLine = false

    init() {}

    init(header: String) {
        for part in header.split(whereSeparator: { $0 == "," || $0 == ";" }) {
            switch part.filter({ $0 != " " && $0 != "\"" }) {
            case "return=minimal": returning = .minimal
            case "return=representation": returning = .representation
            case "return=OperationOutcome": returning = .operationOutcome
            case "handling=strict": isStrict = true
            case "handling=lenient": isStrict = false
            case "respond-async": isAsync = true
            case "explain": explains = true
            case "checkpoints": checkpoints = true
            case "error-line": takesErrorLine = true
            default: break
            }
        }
    }
}

extension Precondition {
    init(_ request: FHIRRequest) throws(FHIRFailure) {
        try self.init(ifMatch: request.ifMatch, ifNoneMatch: request.ifNoneMatch)
    }

}
