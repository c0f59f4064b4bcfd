import FHIRDatabase
import JSON
import Primitives
import RecordModel

/// Writes and reads the model's records as a client does.
extension MemoryCluster {
    typealias Name = AttackModel.Name

    /// One transaction in one keyspace. nil deletes a record.
    func write(_ contents: [(name: Name, content: AttackModel.Content?)], by actor: String)
        async throws
    {
        guard let keyspace = contents.first?.name.id else { return }
        guard keyspace.isFHIR else {
            let operations: [RecordModel.Operation] = contents.map { name, content in
                content.map { put(name.key, Bytes($0.notes.joined(separator: " ").utf8)) }
                    ?? .deleteRange(DeleteRangeRequest(range: .key(name.bytes)))
            }
            try state.shards[keyspace]?.change(operations, by: actor)
            return
        }
        var writes = WriteSet(deletions: contents.filter { $0.content == nil }.map(\.name.bytes))
        for case (let name, let content?) in contents {
            writes.resources.append(
                try KeptResource(
                    Self.resource(content, name), type: name.type, id: name.resourceID, method: .put
                ))
        }
        try await commit(writes, by: actor)
    }

    func commit(_ writes: WriteSet, by actor: String) async throws {
        let rules = SubscriptionRules(countMax: 0, countPerCallerMax: 0) { _, _ in }
        let isWritten: Bool = try await database.writing(as: Authorship(author: actor, .direct)) {
            try await $0.commit(writes, base: "urn:test", subscriptions: rules).succeeded
        }
        guard isWritten else { throw ModelFailure(description: "a client's write has failed") }
    }

    func expunge(_ name: Name, by actor: String) async throws {
        _ = try await database.writing(as: Authorship(author: actor, .direct)) {
            try await $0.expunge(name.type, name.resourceID)
        }
    }

    func contents() throws -> AttackModel.Records {
        var found: AttackModel.Records = [:]
        for (group, record) in try records() where record.key.first != UInt8(ascii: "$") {
            var content = AttackModel.Content()
            var text = String(decoding: record.value, as: UTF8.self)
            if group.isFHIR {
                let json: JSONValue = try JSONParser.parse(record.value)
                func id(_ reference: JSONValue?) -> String? {
                    reference?["reference"]?.string.map { String($0.dropFirst("Patient/".count)) }
                }
                text = json["extension"]?.array?.first?["valueString"]?.string ?? ""
                content.patient = id(json["patient"])
                content.born = json["birthDate"]?.string
                content.survivor = id(json["link"]?.array?.first?["other"])
            }
            content.notes = text.split(separator: " ").map(String.init)
            guard found.updateValue(content, forKey: Name(record.key, in: group)) == nil else {
                throw ModelFailure(
                    description: "\(Name(record.key, in: group)) is in two partitions")
            }
        }
        return found
    }

    private static func resource(_ content: AttackModel.Content, _ name: Name) -> JSONValue {
        let notes: JSONValue = [
            "url": "urn:test:notes", "valueString": .string(content.notes.joined(separator: " ")),
        ]
        var tree = JSONObject(["resourceType": .string(name.type), "extension": .array([notes])])
        tree["birthDate"] = content.born.map(JSONValue.string)
        if let patient = content.patient {
            tree["patient"] = ["reference": .string("Patient/\(patient)")]
        }
        if let survivor = content.survivor {
            let link: JSONValue = [
                "other": ["reference": .string("Patient/\(survivor)")], "type": "replaced-by",
            ]
            tree["link"] = .array([link])
        }
        return .object(tree)
    }
}

extension AttackModel.Name {
    init(_ key: Bytes, in group: KeyspaceID) {
        self.init(keyspace: group.whole.name, key: String(decoding: key, as: UTF8.self))
    }

    var id: KeyspaceID { KeyspaceID(name: keyspace) ?? .default }
    var bytes: Bytes { Bytes(key.utf8) }
    var type: String { String(key.prefix { $0 != "/" }) }
    var resourceID: String { String(key.drop { $0 != "/" }.dropFirst()) }
}
