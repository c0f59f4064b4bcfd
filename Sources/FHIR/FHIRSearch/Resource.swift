import FHIRCore
import FHIRPath
import FHIRSchema
import JSON
import Primitives
import RecordModel
import RecordStore
import Synchronization

/// A stored version of a resource, which is known to be valid JSON of its type and id.
package final class Resource: Sendable {
    /// How a record is checked. The same records are valid either way.
    package enum Form: Sendable {
        case tree
        /// Leaves the tree to its first use, if the text can be indexed. That is cheaper only if few readers need it.
        case index
    }

    /// From `ViewMemory`.
    package typealias Charge = any AnyObject & Sendable

    package let record: Record
    package let position: VersionPosition
    package let key: ResourceKey
    /// The text of `tree`; nil if the record was parsed at once.
    package let index: CompactJSON?
    package let charge: Charge?
    /// nil if the tree was left to its first use, which sets `lateNode`.
    private let firstNode: FHIRNode?
    private let lateNode = Mutex<FHIRNode?>(nil)

    /// nil if the key names no resource, or the value is not JSON of that type and id. Key-value clients and earlier
    /// releases can store such records.
    package init?(
        _ record: Record, position: VersionPosition, form: Form = .tree, charge: Charge? = nil
    ) {
        guard let key = ResourceKey(record.key) else { return nil }
        index = form == .index ? Self.index(of: record.value, type: key.type, id: key.id) : nil
        if index == nil {
            guard let tree = Self.parse(record.value, as: key, revision: record.modRevision),
                let node = FHIRNode(resource: .object(tree))
            else { return nil }
            firstNode = node
        } else {
            firstNode = nil
        }
        self.record = record
        self.position = position
        (self.key, self.charge) = (key, charge)
    }

    /// Without `meta.versionId` and `meta.lastUpdated`, which are the record's, and without secrets.
    package var tree: JSONObject { node.json.object ?? JSONObject() }

    var node: FHIRNode { parsedNode ?? parseIndexed() }

    private var parsedNode: FHIRNode? {
        if let firstNode { return firstNode }
        return lateNode.withLock { $0 }
    }

    private func parseIndexed() -> FHIRNode {
        guard let json = index?.read({ $0.parsed }), let node = FHIRNode(resource: json) else {
            preconditionFailure("a \(key.type) has neither a tree nor an index")
        }
        return lateNode.withLock { late -> FHIRNode in
            if let known = late { return known }
            late = node
            return node
        }
    }

    /// An object with at least the members of `tree` that `select` returns. It saves parsing the others.
    func members(_ select: (CompactJSON.Value) -> JSONObject) -> JSONObject {
        guard let index, parsedNode == nil else { return tree }
        return index.read(select)
    }

    /// The same, as views outside its partition see it.
    package convenience init(_ other: Resource, from partition: Int) {
        self.init(
            other,
            at: other.position.isForeign ? other.position : other.version.position(from: partition))
    }

    init(_ other: Resource, at position: VersionPosition) {
        (record, key, index, charge) = (other.record, other.key, other.index, other.charge)
        self.position = position
        firstNode = other.parsedNode
    }

    /// - Throws: if a resource's record fails its checksum.
    convenience init?(
        checking record: Record, position: VersionPosition, form: Form = .tree,
        charge: Charge? = nil
    ) throws {
        guard record.matchesChecksum || ResourceKey(record.key) == nil else {
            throw SearchError(
                .damaged,
                "Revision \(record.modRevision) of this record is corrupt: it fails its checksum. An operator should run spinectl doctor"
            )
        }
        self.init(record, position: position, form: form, charge: charge)
    }

    /// `tree` with the `SubscriptionSecrets`. It must not reach a client.
    package var treeWithSecrets: JSONObject {
        Self.parseWithSecrets(record.value, as: key, revision: record.modRevision) ?? tree
    }

    /// nil unless the value is the resource as it stands, so that `parse` would neither reject nor change it.
    package static func index(of value: Bytes, type: String, id: String) -> CompactJSON? {
        // A Subscription's secrets are masked.
        guard type != "Subscription", let index = CompactJSON(value),
            index.read({
                $0["resourceType"]?.isString(type) == true && $0["id"]?.isString(id) == true
            }),
            !ReferenceResolver.mayHaveOwnVersion(value)
        else { return nil }
        return index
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
