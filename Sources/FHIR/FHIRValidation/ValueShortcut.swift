import FHIRSchema
import JSON

/// Decides the usual cases of the invariants that most writes meet, without FHIRPath.
///
/// It applies only to a value without errors, whose members therefore have the right JSON types. Like
/// `PresenceShortcut`, it only ever passes a value: FHIRPath decides every failure.
enum ValueShortcut: Sendable {
    /// The entries have the member if and only if the Bundle has one of the types.
    case entriesHave(String, inTypes: [String])
    case noSearchDetails
    case distinctFullURLs
    case noDocument
    case messageStartsWithHeader
    case unversionedFullURL
    case exactlyOne(of: ElementSet)
    case atLeastOne(of: ElementSet)
    case notAtHome
    case orderedPeriod

    /// A larger Bundle is left to FHIRPath, which limits its work and charges it to the budget.
    private static let entriesMax: Int = 32

    /// - Parameter type: the type of the context; nil if it varies.
    init?(_ invariant: Invariant, on type: TypeDefinition?) {
        func elements(_ names: String...) -> ElementSet {
            names.reduce(0) { $0 | (type?.element(named: $1)?.bit ?? 0) }
        }
        switch invariant.key {
        case "bdl-2": self = .noSearchDetails
        case "bdl-3": self = .entriesHave("request", inTypes: ["batch", "transaction", "history"])
        case "bdl-4":
            self = .entriesHave(
                "response", inTypes: ["batch-response", "transaction-response", "history"])
        case "bdl-7": self = .distinctFullURLs
        case "bdl-8": self = .unversionedFullURL
        case "bdl-9", "bdl-10", "bdl-11": self = .noDocument
        case "bdl-12": self = .messageStartsWithHeader
        case "inv-1" where type?.name == "Parameters.parameter":
            self = .exactlyOne(of: elements("value", "resource", "part"))
        case "org-1": self = .atLeastOne(of: elements("identifier", "name"))
        case "org-2", "org-3": self = .notAtHome
        case "per-1": self = .orderedPeriod
        default: return nil
        }
    }

    func holds(for value: JSONValue, given present: ElementSet) -> Bool {
        switch self {
        case .entriesHave(let name, let types):
            guard let type = value["type"]?.string else { return false }
            let isNeeded: Bool = types.contains { sameScalars($0, type) }
            return Self.entries(of: value)?.allSatisfy { ($0[name] != nil) == isNeeded } ?? false
        case .noSearchDetails:
            return Self.entries(of: value)?.allSatisfy { $0["search"] == nil } ?? false
        case .distinctFullURLs: return Self.entries(of: value).map(Self.haveDistinctURLs) ?? false
        case .noDocument: return value["type"]?.string.map { !sameScalars($0, "document") } ?? false
        case .messageStartsWithHeader:
            guard let type = value["type"]?.string else { return false }
            return !sameScalars(type, "message")
                || value["entry"]?.array?.first?["resource"]?["resourceType"] == "MessageHeader"
        case .unversionedFullURL:
            return value["fullUrl"]?.string?.containsByte { $0 == UInt8(ascii: "_") } == false
        case .exactlyOne(let elements): return (present & elements).nonzeroBitCount == 1
        case .atLeastOne(let elements): return present & elements != 0
        case .notAtHome: return value["use"] != "home"
        case .orderedPeriod:
            guard let start = value["start"]?.string, let end = value["end"]?.string else {
                return false
            }
            return start.withBytes { start in end.withBytes { Self.areOrdered(start, $0) } }
        }
    }

    private static func entries(of bundle: JSONValue) -> [JSONValue]? {
        let entries: [JSONValue] = bundle["entry"]?.array ?? []
        return entries.count <= entriesMax ? entries : nil
    }

    /// bdl-7 appends the version to each URL, which could make two of them equal.
    private static func haveDistinctURLs(_ entries: [JSONValue]) -> Bool {
        var urls: [String] = []
        urls.reserveCapacity(entries.count)
        for entry in entries {
            guard let url = entry["fullUrl"]?.string,
                entry["resource"]?["meta"]?["versionId"] == nil,
                !urls.contains(where: { sameScalars($0, url) })
            else { return false }
            urls.append(url)
        }
        return true
    }

    /// With the same precision and offset, the order of the text is that of the time, except at a leap second.
    private static func areOrdered(_ start: UTF8Bytes, _ end: UTF8Bytes) -> Bool {
        guard start.count == end.count else { return false }
        if start.count > "YYYY-MM-DD".utf8.count {
            let offsetBytes: Int = start.last == UInt8(ascii: "Z") ? 1 : "+hh:mm".utf8.count
            guard start.suffix(offsetBytes).elementsEqual(end.suffix(offsetBytes)),
                start.dropFirst("YYYY-MM-DDThh:mm:".utf8.count).first != UInt8(ascii: "6")
            else { return false }
        }
        return !end.lexicographicallyPrecedes(start)
    }
}
