import Foundation
import JSON

extension Document {
    private var isLineOfExport: Bool {
        !lineText.isEmpty && InputFiles.format(of: origin.file) != "json"
    }

    /// A Bundle that a server stored as a resource, rather than one that carries resources.
    var isStoredBundle: Bool {
        let label = VersionLabel(of: value)
        return isLineOfExport && value["id"] != nil && !label.id.isEmpty && !label.time.isEmpty
    }

    /// The type of a Bundle whose entries are to be stored, in place of itself.
    var carrierType: String? {
        guard value["resourceType"] == "Bundle", let kind = value["type"]?.string,
            ["transaction", "batch", "collection", "searchset", "history"].contains(kind)
        else { return nil }
        return isStoredBundle ? nil : kind
    }

    /// Calls `body` with the document, or with the lines inside it: HAPI serves an export file as a Binary.
    /// An export's manifest is skipped.
    func unwrap(notify: @escaping NoticeHandler, _ body: @escaping (Document) throws -> Void) throws
    {
        if value["resourceType"] == nil, value["transactionTime"] != nil {
            return notify(Notice(.skipped, origin, "an export's manifest"))
        }
        guard value["resourceType"] == "Binary", value["contentType"] == "application/fhir+ndjson",
            !isLineOfExport, let data = value["data"]?.string.flatMap({ Data(base64Encoded: $0) })
        else { return try body(self) }
        var rest = Array(data)
        let reader = DocumentReader(file: "\(origin.file)#data.ndjson") { item in
            switch item {
            case .document(let document): try body(document)
            case .notice(let notice): notify(notice)
            }
        }
        try reader.read {
            ByteStream {
                defer { rest = [] }
                return rest
            }
        }
    }
}

/// Skips the lines of the `log.ndjson` that bulk export clients write beside the resources.
struct ExportLog {
    private(set) var hasEvents = false

    /// Whether the document is an event of a log. Reports the first event, and each one that records a failure.
    mutating func takes(_ document: Document, notify: NoticeHandler) -> Bool {
        let value = document.value
        guard value["resourceType"] == nil, value["exportId"] != nil,
            let event = value["eventId"]?.string
        else { return false }
        if !hasEvents { notify(Notice(.skipped, document.origin, "an export's log")) }
        hasEvents = true
        if event.hasSuffix("_error") {
            let text = "the export's log has a \(event.prefix(40)), so resources may be missing"
            notify(Notice(.warning, document.origin, text))
        }
        return true
    }
}
