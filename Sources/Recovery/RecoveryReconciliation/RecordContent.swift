import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// Compares the contents of versions, apart from what a revert or replay changes when it writes one again.
enum RecordContent {
    private static let versionPath = Bytes("/_history/".utf8)

    /// A deletion equals no version.
    static func isSame(_ first: RecordVersion?, _ second: RecordVersion?, in keyspace: KeyspaceID)
        -> Bool
    {
        guard let a = first?.content, let b = second?.content else {
            return first?.content == nil && second?.content == nil
        }
        guard keyspace.isFHIR else {
            return a.value == b.value && a.contentType == b.contentType && a.terms == b.terms
        }
        guard a.value != b.value else { return true }
        guard let type = ResourceKey(a.key)?.type else { return false }
        // A reference to a version from the same transaction is stored without its number, and may have it now.
        let hasOwnVersion: Bool = [a, b].contains { ReferenceResolver.mayHaveOwnVersion($0.value) }
        let trees: [JSONValue] = [a, b].compactMap {
            normalised(hasOwnVersion ? withoutVersions($0.value) : $0.value, type: type)
        }
        return trees.count == 2 && trees[0] == trees[1]
    }

    private static func withoutVersions(_ value: Bytes) -> Bytes {
        var (kept, rest): (Bytes, ArraySlice<UInt8>) = ([], value[...])
        while let byte = rest.first {
            if byte == versionPath[0], rest.starts(with: versionPath) {
                rest = rest.drop { $0 != UInt8(ascii: "\"") }
            } else {
                kept.append(rest.removeFirst())
            }
        }
        return kept
    }

    private static func normalised(_ value: Bytes, type: String) -> JSONValue? {
        guard var tree = (try? JSONParser.parse(value))?.object else { return nil }
        if var meta = tree["meta"]?.object {
            (meta["versionId"], meta["lastUpdated"]) = (nil, nil)
            let others: [JSONValue] = (meta["extension"]?.array ?? []).filter {
                $0["url"] != "urn:spine:migration"
            }
            meta["extension"] = others.isEmpty ? nil : .array(others)
            tree["meta"] = meta.members.isEmpty ? nil : .object(meta)
        }
        // The server changes a Subscription's status when its deliveries start, fail or reach the client's own end.
        if type == "Subscription",
            tree["status"] != "off" || tree["error"] != nil
                || tree["end"] != nil && tree["end"] != renewBy(tree)
        {
            (tree["status"], tree["error"]) = (nil, nil)
        }
        return .object(tree)
    }

    private static func renewBy(_ subscription: JSONObject) -> JSONValue? {
        let stated = subscription["extension"]?.array?.first { $0["url"] == "urn:spine:renew-by" }
        return stated?["valueInstant"]
    }
}
