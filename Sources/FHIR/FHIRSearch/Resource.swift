import FHIRCore
import FHIRPath
import FHIRSchema
import JSON
import Primitives
import RecordModel
import RecordStore

/// A stored version of a resource, parsed.
package final class Resource: Sendable {
    package let record: Record
    package let position: VersionPosition
    package let key: ResourceKey
    /// Without `meta.versionId` and `meta.lastUpdated`, which are the record's, and without secrets.
    package let tree: JSONObject
    let node: FHIRNode

    /// nil if the key names no resource, or the value is not JSON of that type and id. Key-value clients and earlier
    /// releases can store such records.
    package init?(_ record: Record, position: VersionPosition) {
        guard let key = ResourceKey(record.key),
            let tree = Self.parse(record.value, as: key, revision: record.modRevision),
            let node = FHIRNode(resource: .object(tree))
        else { return nil }
        self.record = record
        self.position = position
        self.key = key
        self.tree = tree
        self.node = node
    }

    /// The same, as views outside its partition see it.
    package convenience init(_ other: Resource, from partition: Int) {
        self.init(
            other,
            at: other.position.isForeign ? other.position : other.version.position(from: partition))
    }

    init(_ other: Resource, at position: VersionPosition) {
        (record, key, tree, node) = (other.record, other.key, other.tree, other.node)
        self.position = position
    }

    /// - Throws: if a resource's record fails its checksum.
    convenience init?(checking record: Record, position: VersionPosition) throws {
        guard record.matchesChecksum || ResourceKey(record.key) == nil else {
            throw SearchError(
                .damaged,
                "Revision \(record.modRevision) of this record is corrupt: it fails its checksum. An operator should run spinectl doctor"
            )
        }
        self.init(record, position: position)
    }

    /// `tree` with the `SubscriptionSecrets`. It must not reach a client.
    package var treeWithSecrets: JSONObject {
        Self.parseWithSecrets(record.value, as: key, revision: record.modRevision) ?? tree
    }

    package static func parse(_ value: Bytes, as key: ResourceKey, revision: Revision)
        -> JSONObject?
    {
        parseWithSecrets(value, as: key, revision: revision).map(SubscriptionSecrets.masked)
    }

    private static func parseWithSecrets(_ value: Bytes, as key: ResourceKey, revision: Revision)
        -> JSONObject?
    {
        guard case .object(var tree)? = try? JSONParser.parse(value),
            tree["resourceType"]?.string == key.type
        else { return nil }
        if tree["id"] == nil { tree.set("id", to: .string(key.id), after: "resourceType") }
        if ReferenceResolver.mayHaveOwnVersion(value) {
            ReferenceResolver.fillOwnVersion(&tree, "\(revision)")
        }
        return tree["id"]?.string == key.id ? tree : nil
    }
}

/// What a criterion is tested on: a stored resource, or one that is contained in another.
struct Subject {
    var node: FHIRNode
    /// The stored version's timestamp; nil for a contained resource.
    var microseconds: UInt64?
    /// The record's terms.
    var terms: [IndexTerm] = []

    init(_ resource: Resource) {
        node = resource.node
        microseconds = resource.record.timestamp.microseconds
        terms = resource.record.terms
    }

    init(unstored node: FHIRNode, terms: [IndexTerm]) {
        self.node = node
        microseconds = 0
        self.terms = terms
    }

    init(contained node: FHIRNode) { self.node = node }

    /// nil for a contained resource, whose id has no meaning outside its container. An entry of a
    /// Bundle has one.
    var id: String? { node.property?.element.name == "contained" ? nil : node.json["id"]?.string }

    /// `Type/id`; nil for a contained resource.
    var key: Bytes? {
        guard microseconds != nil, let id = node.json["id"]?.string else { return nil }
        return Bytes("\(node.type.name)/\(id)".utf8)
    }
}
