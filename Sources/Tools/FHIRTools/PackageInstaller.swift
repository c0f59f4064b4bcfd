import FHIRCore
import FHIRProfiles
import FHIRTerminology
import JSON
import NIOHTTP1
import SpineFHIR

/// Stores the definitions of a package. A definition is identified by its type, canonical URL and
/// version, not by its id.
package struct PackageInstaller {
    package struct Summary: Sendable {
        package var created = 0
        package var updated = 0
        package var unchanged = 0
        package var dependencies: [String] = []
    }

    /// Prefers the package's definitions to those of packages installed earlier.
    private struct Source: DefinitionSource {
        let own: InMemoryDefinitions
        let installer: PackageInstaller

        func definition(_ type: String, url: String, version: String?) throws -> JSONValue? {
            try own.definition(type, url: url, version: version)
                ?? InMemoryDefinitions(installer.stored(type, "url", url))
                .definition(type, url: url, version: version)
        }
    }

    private struct Rejection: Error {
        var cause: String
        var isOnlyDraft: Bool = false
    }

    private let client: Servers
    private let notify: NoticeHandler

    package init(servers: Servers, notify: @escaping NoticeHandler) {
        client = servers
        self.notify = notify
    }

    /// Blocks. Nothing is stored unless the whole archive can be read.
    package func install(_ path: String, progress: (String) -> Void) throws -> Summary {
        let contents = try DefinitionPackage(path: path, notify: notify)
        let own = InMemoryDefinitions(contents.definitions.map(\.value))
        let profiles = Profiles(source: Source(own: own, installer: self))
        var summary = Summary(dependencies: contents.dependencies)
        var seen: [[String?]: String] = [:]
        for type in DefinitionPackage.types {
            // An R4 NamingSystem has no url.
            let key = type == "NamingSystem" ? "name" : "url"
            for document in contents.definitions
            where document.value["resourceType"]?.string == type {
                var value = document.value
                do {
                    guard let name = value[key]?.string, !name.isEmpty else {
                        throw Rejection(cause: "the \(type) has no \(key)")
                    }
                    let identity = [type, name, Self.variant(value)]
                    if let file = seen[identity] {
                        throw Rejection(cause: "\(file) has the same \(key) and version")
                    }
                    seen[identity] = document.origin.file
                    if type == "StructureDefinition", value["snapshot"] == nil,
                        value["derivation"] != "specialization"
                    {
                        value = try profiles.addingSnapshot(to: value)
                    }
                    do {
                        for text in try store(value, type, key, name, &summary) {
                            notify(Notice(.warning, document.origin, text))
                        }
                    } catch let error as Rejection
                        where error.isOnlyDraft
                    {
                        // Published packages have such faults and copies of R4's parameters, which only their publishers can change.
                        try store(value.setting("status", to: "draft"), type, key, name, &summary)
                        notify(
                            Notice(
                                .warning, document.origin,
                                "stored as a draft, which searches cannot use: \(error.cause)"))
                    }
                } catch let error as Rejection {
                    notify(Notice(.error, document.origin, error.cause))
                } catch let error as ProfileError {
                    notify(Notice(.error, document.origin, "cannot generate a snapshot: \(error)"))
                }
                progress("\(seen.count) of \(contents.definitions.count) definitions")
            }
        }
        return summary
    }

    /// Every write is conditional, and is followed by a new search if its condition fails.
    ///
    /// - Returns: the server's warnings.
    @discardableResult private func store(
        _ value: JSONValue, _ type: String, _ key: String, _ name: String, _ summary: inout Summary
    ) throws -> [String] {
        let variant = Self.variant(value)
        let derived = try JSONValue.array([.string(name), .string(variant ?? "")]).derivedID()
        let own = value["id"]?.string.flatMap { ResourceID.isValid($0) ? $0 : nil }
        for newID in [own ?? derived, derived, derived] {
            let match = try stored(type, key, name).first { Self.variant($0) == variant }
            if let match, Self.content(match) == Self.content(value) {
                summary.unchanged += 1
                return []
            }
            let id = match?["id"]?.string ?? newID
            var headers: HTTPHeaders = ["Prefer": "return=minimal"]
            if let version = match?["meta"]?["versionId"]?.string {
                headers.add(name: "If-Match", value: "W/\"\(escaped(version))\"")
            } else {
                headers.add(name: "If-None-Match", value: "*")
            }
            let response = try client.send(
                .PUT, "\(type)/\(escaped(id))", headers: headers,
                body: value.withID(id).serialized())
            if response.status == 412 { continue }
            if response.isRejection {
                throw Rejection(
                    cause: response.cause, isOnlyDraft: response.detail("only-as-draft") != nil)
            }
            guard response.isSuccess else {
                throw ToolError("the server refused to store a \(type): \(response.cause)")
            }
            if match == nil { summary.created += 1 } else { summary.updated += 1 }
            return response.headers.warnings
        }
        throw Rejection(cause: "its id is in use, or another client keeps changing it")
    }

    /// The stored resources whose `key` element equals `name`.
    private func stored(_ type: String, _ key: String, _ name: String) throws -> [JSONValue] {
        let literal = name.map { "\\,|$".contains($0) ? "\\\($0)" : "\($0)" }.joined()
        var next: String? = "\(type)?\(key)=\(escaped(literal))&_count=100"
        var found: [JSONValue] = []
        while let path = next {
            let response = try client.send(.GET, path, headers: ["Prefer": "handling=strict"])
            if response.isRejection { throw Rejection(cause: response.cause) }
            guard response.isSuccess, let page = response.json, page["type"] == "searchset" else {
                throw ToolError("cannot search for a \(type): \(response.cause)")
            }
            found += (page["entry"]?.array ?? []).compactMap { $0["resource"] }
                .filter { $0[key]?.string == name }
            let link = page["link"]?.array?.first { $0["relation"] == "next" }
            next = try link?["url"]?.string.map(client.relative)
        }
        return found
    }

    /// Tells definitions with the same key apart. Unrelated NamingSystems may share a name.
    private static func variant(_ value: JSONValue) -> String? {
        (value["version"] ?? value["uniqueId"]?.array?.first?["value"])?.string
    }

    /// Without the elements that the server assigns.
    private static func content(_ value: JSONValue) -> JSONValue {
        let meta = (value["meta"] ?? .object(JSONObject())).setting("versionId", to: nil)
            .setting("lastUpdated", to: nil)
        return value.setting("id", to: nil).setting("meta", to: meta).sorted
    }
}
