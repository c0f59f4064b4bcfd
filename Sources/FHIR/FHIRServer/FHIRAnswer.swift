import FHIRCore
import FHIRDatabase
import FHIRSearch
import JSON
import Primitives
import RecordModel
import ResourceLimits

/// What an interaction gives, whether it goes out by HTTP or as an entry of a bundle.
struct FHIRAnswer: Sendable, HoldsRecords {
    var status: Int
    var version: Revision?
    var lastModified: HybridTimestamp?
    /// `Type/id/_history/version`, below the base.
    var location: String?
    var body: JSONValue?
    /// In place of `body`, if the request `takesStoredText`.
    var text: [UInt8]?
    /// Over HTTP, these replace their markers in `body`. An entry of a bundle keeps the markers.
    var documents: [NamedDocument] = []
    /// `IgnoredParameters.warning`.
    var warning: String?
    /// For `Bundle.entry.response.outcome`.
    var findings: Findings = []
    /// Stored bytes that were read for it, for `batchReadBytesMax`.
    var bytesRead = 0
    /// Of the parsed resources that `body` shares.
    private var charges: [Resource.Charge] = []
    /// Further response headers. One that is not valid in HTTP is not sent.
    var headers: [String: String] = [:]
    /// For a `body` that is not a resource. It is then always written as JSON.
    var contentType: String?
    /// Sent in place of `body`.
    var stream: FHIRStream?

    init(status: Int, body: JSONValue? = nil) {
        self.status = status
        self.body = body
    }

    /// For a resource that goes into `body`, where its tree outlives it.
    mutating func count(_ resource: Resource) {
        bytesRead += resource.record.value.count
        if let charge = resource.charge { charges.append(charge) }
    }

    /// Leaves the memory of the counted resources to the request.
    func keepCharges() {
        guard !charges.isEmpty, let request = MemoryCharge.current else { return }
        for case let charge as MemoryCharge in charges { charge.move(to: request) }
    }
}

extension MemoryCharge {
    /// Charges the request for the values of records that it parses outside a view. It has paid for their text.
    static func take(treesOf records: [Record]) async throws(FHIRFailure) {
        guard records.reduce(0, { $0 + $1.value.count }) > Resource.unchargedBytes else { return }
        try await current?.take(records.reduce(0) { $0 + Resource.valueBytes(of: $1) })
    }
}

/// The phrases of the status codes that are used, for `Bundle.entry.response.status`.
enum StatusLine {
    static func text(_ status: Int) -> String {
        let phrase =
            switch status {
            case 200: "OK"
            case 201: "Created"
            case 202: "Accepted"
            case 204: "No Content"
            case 304: "Not Modified"
            case 400: "Bad Request"
            case 403: "Forbidden"
            case 404: "Not Found"
            case 405: "Method Not Allowed"
            case 406: "Not Acceptable"
            case 409: "Conflict"
            case 410: "Gone"
            case 412: "Precondition Failed"
            case 413: "Content Too Large"
            case 415: "Unsupported Media Type"
            case 422: "Unprocessable Content"
            case 500: "Internal Server Error"
            case 503: "Service Unavailable"
            case 504: "Gateway Timeout"
            default: ""
            }
        return phrase.isEmpty ? String(status) : "\(status) \(phrase)"
    }
}
