import FHIRCore
import JSON

/// Chooses the ids of the resources that a bundle creates, so that a repeated import finds them again.
///
/// An id is a hash of the entry and of all the entries that it refers to. A `fullUrl` alone will not do: files that are
/// made from one template use the same `urn:uuid:` for different people.
struct BundleIDs {
    /// The stored versions of `Type/id`; none if it is missing or cannot be read.
    typealias Versions = (_ name: String) throws -> [JSONValue]

    let entries: [JSONValue]
    /// The entries that need an id.
    let created: [Int]
    /// For each entry, the entries that its links name, by the link's text.
    private(set) var targets: [[String: Int]] = []
    /// The links that name an entry by the id that it was sent with.
    private(set) var aliased: [Set<String>] = []
    private(set) var ids: [Int: String] = [:]

    init(_ entries: [JSONValue], created: [Int], versions: Versions) throws {
        self.entries = entries
        self.created = created
        try findTargets()
        ids = numbered(try hashes())
        ids = try earlierIDs(versions: versions) ?? ids
    }

    /// The entry's resource with its new id, and with the links by sent ids replaced.
    ///
    /// - Parameter isAlone: the entry is sent apart from the others, so the server cannot resolve a link to one that
    ///   is created conditionally.
    func resource(_ index: Int, isAlone: Bool) -> JSONValue {
        var replacements: [String: String] = [:]
        for (text, target) in targets[index] {
            if let id = ids[target] {
                if aliased[index].contains(text) { replacements[text] = "\(type(target))/\(id)" }
            } else if isAlone, let criteria = criteria(target) {
                replacements[text] = "\(type(target))?\(criteria)"
            }
        }
        var json = resource(index)
        ReferenceResolver.replace(
            references: replacements, urls: replacements.filter { !$0.value.contains("?") },
            in: &json)
        if let id = ids[index] { return json.withID(id) }
        // In a request with entries of other files, the id would capture their references.
        return isAlone && isPost(index) ? json.setting("id", to: nil) : json
    }

    func resource(_ index: Int) -> JSONValue { entries[index]["resource"] ?? .null }
    func type(_ index: Int) -> String { resource(index)["resourceType"]?.string ?? "" }
    func isPost(_ index: Int) -> Bool { entries[index]["request"]?["method"] == "POST" }

    func criteria(_ index: Int) -> Substring? {
        let request = entries[index]["request"]
        let url = request?["url"]?.string ?? ""
        let text = request?["ifNoneExist"]?.string ?? (url.contains("?") ? url : nil)
        return text.map { text in
            let mark = text.prefix { $0 != "=" }.firstIndex(of: "?")
            return mark.map { text[$0...].dropFirst() } ?? text[...]
        }
    }

    private mutating func findTargets() throws {
        var byURL: [String: Int] = [:]
        var byAlias: [String: [Int]] = [:]
        var kept: Set<String> = []
        for (index, entry) in entries.enumerated() {
            let fullURL = entry["fullUrl"]?.string
            if let fullURL { byURL[fullURL] = index }
            if !isPost(index) {
                kept.insert(entry["request"]?["url"]?.string ?? "")
            } else if let alias = ReferenceResolver.alias(of: resource(index), fullURL: fullURL) {
                byAlias[alias, default: []].append(index)
            }
        }
        for (index, entry) in entries.enumerated() {
            let base = ReferenceTarget.base(ofEntry: entry["fullUrl"]?.string) ?? ""
            var (found, aliases) = ([String: Int](), Set<String>())
            for link in ReferenceResolver.links(in: resource(index)) {
                let name = ReferenceResolver.unversioned(link.text)
                if let target = byURL[name] ?? byURL[base + name] {
                    if target != index { found[link.text] = target }
                } else if let named = byAlias[name], !named.contains(index) {
                    guard named.count == 1, !kept.contains(name) else {
                        throw ToolError(
                            "entry \(index): the reference \(name.prefix(200)) could mean several entries. "
                                + "Give each a urn:uuid: fullUrl, and refer to that")
                    }
                    found[link.text] = named[0]
                    aliases.insert(link.text)
                }
            }
            targets.append(found)
            aliased.append(aliases)
        }
    }

    /// Hashes each created entry after those that it refers to.
    private func hashes() throws -> [Int: String] {
        let isCreated = Set(created)
        var hashes: [Int: String] = [:]
        var waiting = Dictionary(
            uniqueKeysWithValues: created.map { ($0, isCreated.intersection(targets[$0].values)) })
        var referrers: [Int: [Int]] = [:]
        for index in created {
            for target in waiting[index] ?? [] { referrers[target, default: []].append(index) }
        }

        /// An entry that keeps its id, or is found by criteria, is known by those.
        func identity(_ index: Int) -> JSONValue {
            hashes[index].map(JSONValue.string) ?? entries[index]["request"]
                ?? [.string(type(index)), resource(index)["id"] ?? .null]
        }
        func hash(_ index: Int, _ context: [JSONValue]) throws -> String {
            let parts = [resource(index)] + (entries[index]["fullUrl"].map { [$0] } ?? []) + context
            return try (parts.count == 1 ? parts[0] : .array(parts)).derivedID()
        }
        var ready = created.filter { waiting[$0]?.isEmpty == true }
        while let index = ready.popLast() {
            hashes[index] = try hash(
                index, targets[index].sorted { $0.key < $1.key }.map { identity($0.value) })
            for referrer in referrers[index] ?? [] {
                waiting[referrer]?.remove(index)
                if waiting[referrer]?.isEmpty == true { ready.append(referrer) }
            }
        }
        guard hashes.count < created.count else { return hashes }
        // The rest refer to each other in a circle, or to such entries. They belong to this very bundle.
        let bundle = JSONValue.string(try JSONValue.array(entries).derivedID())
        for index in created where hashes[index] == nil {
            hashes[index] = try hash(index, [bundle])
        }
        return hashes
    }

    /// Equal POST entries without a fullUrl stay distinct resources.
    func numbered(_ hashes: [Int: String]) -> [Int: String] {
        var (ids, seen) = (hashes, [String: Int]())
        for index in created where entries[index]["fullUrl"] == nil && isPost(index) {
            guard let hash = hashes[index] else { continue }
            if let earlier = seen[hash] { ids[index] = "\(hash)-\(earlier)" }
            seen[hash, default: 0] += 1
        }
        return ids
    }

    /// A resource without the parts that the server sets or rewrites.
    static func content(_ json: JSONValue) -> JSONValue {
        switch json {
        case .array(let items): return .array(items.map(content))
        case .object(let object):
            let members = object.members.filter {
                !["id", "meta", "div", "reference", "url"].contains($0.name)
            }
            return .object(
                JSONObject(
                    members.sorted { $0.name < $1.name }.map {
                        JSONObject.Member($0.name, content($0.value))
                    }))
        case .string, .number, .bool, .null: return json
        }
    }
}
