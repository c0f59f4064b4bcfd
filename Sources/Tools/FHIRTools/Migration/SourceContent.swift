import Foundation
import JSON
import NIOHTTP1

/// Asks the source for the facts that an entry of its history leaves out.
struct SourceContent {
    /// The target takes larger content only in a Binary.
    private static let attachmentBytesMax = 12 << 20

    private struct Unavailable: Error { var cause: String }

    let client: Servers
    let state: MigrationState
    /// `CapabilityStatement.software.name`.
    let software: String

    var isMedplum: Bool { software.lowercased() == "medplum" }
    var isOurs: Bool { software == "spine-record-store" }

    /// The entry with its attachments, and with a method that says whether it is a deletion.
    func completed(entry sent: JSONValue) throws -> JSONValue {
        var entry = sent
        if SourceVersion.isBare(entry), let isDeleted = try isDeleted(entry) {
            entry = entry.setting("request", to: ["method": isDeleted ? "DELETE" : "PUT"])
        }
        let version = try SourceVersion(entry: entry, inHistory: true)
        guard let resource = version.resource else { return entry }
        return entry.setting("resource", to: try completed(resource, version.name, version.label))
    }

    /// Nil if the source does not tell.
    private func isDeleted(_ entry: JSONValue) throws -> Bool? {
        let version = try SourceVersion(entry: entry)
        let known = try state.version(of: version.name, id: version.label.id)
        if known?.isDeletion == true { return true }
        let status = try get(version.label.path(of: version.name)).status
        return status == 410 ? true : status == 200 ? false : nil
    }

    /// Content that cannot be fetched stays marked, with the cause.
    func completed(_ sent: JSONValue, _ name: String, _ label: VersionLabel) throws -> JSONValue {
        var resource = try state.binaries.storing(isMedplum ? withoutStorageURLs(sent) : sent)
        if isMedplum, resource["resourceType"] == "Binary", resource["data"] == nil {
            resource = AttachmentGaps.marking(resource, cause: "it has not been fetched")
        }
        guard !AttachmentGaps.paths(in: resource).isEmpty else { return resource }
        let known = try state.version(of: name, id: label.id).flatMap(state.body)
        resource = AttachmentGaps.filling(resource, from: known)
        for path in AttachmentGaps.paths(in: resource) {
            do {
                let bytes = try fetch(path, of: resource, at: label.path(of: name))
                let data: JSONValue =
                    try path.isEmpty
                    ? state.binaries.data(for: bytes) : .string(bytes.base64EncodedString())
                resource = resource.changing(path[...]) { holder in
                    // FHIR has no empty strings.
                    bytes.isEmpty
                        ? holder.setting("_data", to: nil) : holder.setting("data", to: data)
                }
            } catch let failure as Unavailable {
                resource = resource.changing(path[...]) {
                    AttachmentGaps.marking($0, cause: failure.cause)
                }
            }
        }
        return resource
    }

    private func fetch(_ path: AttachmentGaps.Path, of resource: JSONValue, at url: String) throws
        -> Data
    {
        let expression = escaped(AttachmentGaps.expression(path, in: resource))
        let recorded = AttachmentGaps.sha256(of: resource[path: path])
        let data: Data
        do {
            if isOurs, let recorded {
                data = try download("\(url)/$content?sha256=\(escaped(recorded))")
            } else if isMedplum, path.isEmpty {
                data = try download(url)
            } else {
                data = try download("\(url)/$binary-access-read?path=\(expression)")
            }
        } catch let failure as Unavailable where !isOurs {
            // The operation may be switched off. A version that is read alone has HAPI's whole allowance.
            do { data = try inline(path, at: url) } catch is Unavailable { throw failure }
        }
        guard path.isEmpty || data.count <= Self.attachmentBytesMax else {
            throw Unavailable(
                cause:
                    "the target takes more than \(Self.attachmentBytesMax >> 20) MiB only in a Binary"
            )
        }
        if let recorded, try LargeBinaries.sha256(data) != recorded.lowercased() {
            throw Unavailable(cause: "the source's bytes do not have the SHA-256 that it recorded")
        }
        return data
    }

    private func inline(_ path: AttachmentGaps.Path, at url: String) throws -> Data {
        let response = try get(url)
        guard let text = response.json?[path: path]?["data"]?.string,
            let data = Data(base64Encoded: text)
        else {
            throw Unavailable(cause: "a read of \(url) gave HTTP \(response.status), without it")
        }
        return data
    }

    /// Through a file, so that the content need not fit into memory.
    private func download(_ url: String) throws -> Data {
        let path = state.binaries.directory + "/download"
        var file: OpenFile?
        defer { unlink(path) }
        let response = try client.send(
            .GET, url, headers: ["Accept": "*/*"],
            sink: { offset, bytes in
                if offset == 0 {
                    let descriptor = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600)
                    guard descriptor >= 0 else { throw ToolError.system("cannot write \(path)") }
                    file = OpenFile(descriptor: descriptor)
                }
                try file?.write(bytes, name: path)
            })
        try check(response)
        // An error's text may differ each time, which would look like a change of the source.
        guard response.status == 200 else {
            throw Unavailable(cause: "the source returned HTTP \(response.status) for \(url)")
        }
        return try Data(contentsOf: URL(fileURLWithPath: path), options: .alwaysMapped)
    }

    /// Medplum stores a link as `Binary/ID`, and shows it as a signed URL that ends in `ID/VERSION` and expires.
    private func withoutStorageURLs(_ value: JSONValue) throws -> JSONValue {
        if let items = value.array { return .array(try items.map(withoutStorageURLs)) }
        guard let object = value.object else { return value }
        // R4 has no such element.
        if object["resourceType"] == "Binary" { return value.setting("url", to: nil) }
        let members = try object.members.map { member in
            let url = ["url", "path"].contains(member.name) ? member.value.string : nil
            let link = try url.flatMap(binary).map(JSONValue.string)
            return JSONObject.Member(member.name, try link ?? withoutStorageURLs(member.value))
        }
        return .object(JSONObject(members))
    }

    private func binary(signedAs url: String) throws -> String? {
        let ids = url.prefix { $0 != "?" }.split(separator: "/").suffix(2).map(String.init)
        guard url.contains("Signature="), ids.count == 2,
            ids.allSatisfy({ UUID(uuidString: $0) != nil })
        else { return nil }
        let name = "Binary/\(ids[0])"
        if try state.version(of: name, id: ids[1]) != nil { return name }
        // Another server may sign URLs of this form too.
        let response = try get(VersionLabel(id: ids[1]).path(of: name))
        guard response.status == 200 || response.status == 404 else {
            throw ToolError("cannot read \(name) at --from: \(response.cause)")
        }
        return response.status == 200 ? name : nil
    }

    func get(_ path: String) throws -> ServerResponse {
        let response = try client.send(.GET, path)
        try check(response)
        return response
    }

    /// An expired token says nothing about a resource.
    private func check(_ response: ServerResponse) throws {
        if response.status == 401 { throw ToolError("cannot read --from: \(response.cause)") }
    }
}
