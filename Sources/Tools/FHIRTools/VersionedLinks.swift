import FHIRCore
import JSON

/// Warns of an import's links to versions, because the server gives each resource a new version id.
struct VersionedLinks {
    private static let listedMax = 100

    let notify: NoticeHandler
    private var count = 0

    init(notify: @escaping NoticeHandler) { self.notify = notify }

    mutating func check(_ unit: ImportUnit) throws {
        let entries = try unit.parsedEntries(ifContaining: "_history")
        // The server rewrites the links between the entries of a transaction.
        var resolver = ReferenceResolver()
        for entry in entries where unit.isTransaction {
            guard let fullURL = entry["fullUrl"]?.string else { continue }
            let target = ReferenceResolver.Target(
                identity: entry["request"]?["url"]?.string ?? "",
                sentVersion: entry["resource"]?["meta"]?["versionId"]?.string)
            resolver.add(fullURL: fullURL, target)
        }
        for (index, entry) in entries.enumerated() {
            guard var resource = entry["resource"] else { continue }
            resolver.resolve(&resource, fullURL: entry["fullUrl"]?.string)
            let link = ResourceAddress.all(in: resource).first {
                $0.version != nil && $0.version != ReferenceResolver.ownVersion
            }
            guard let link else { continue }
            count += 1
            guard count <= Self.listedMax else { continue }
            notify(
                Notice(
                    .warning, unit.origin,
                    location: unit.isTransaction ? "Bundle.entry[\(index)]" : nil,
                    "\(link.text.prefix(200)) is stored as it is. Import gives new version ids, so links to the source's "
                        + "versions will be wrong; `spinectl fhir migrate` rewrites them"))
        }
    }

    func finish() {
        guard count > Self.listedMax else { return }
        let text =
            "\(count) resources link to versions, of which the first \(Self.listedMax) are listed"
        notify(Notice(.warning, Origin(file: "input"), text))
    }
}

extension ImportUnit {
    /// Most units are not parsed again.
    func parsedEntries(ifContaining text: String) throws -> [JSONValue] {
        guard entries.contains(text: text) else { return [] }
        return try JSONParser.parse([UInt8(ascii: "[")] + entries + [UInt8(ascii: "]")]).array ?? []
    }

    /// Why the unit must not be stored: it lacks an attachment's content.
    func missingContent() throws -> String? {
        try parsedEntries(ifContaining: "_data").lazy.compactMap {
            $0["resource"].flatMap(AttachmentGaps.problem)
        }.first
    }
}
