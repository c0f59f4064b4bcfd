import struct Foundation.Data
import Cryptography
import FHIRDatabase
import JSON
import Primitives

@testable import FHIRServer

/// The fuzz entry points for the fields `Content-Digest` and `Repr-Digest`, and for a Subscription's extensions.
enum RequestFuzzer {
    struct Failure: Error {
        var property: String
    }

    static let backport: String = ChangeTopic.guide + "StructureDefinition/backport-"

    private static func require(_ holds: Bool, _ property: String, _ bytes: [UInt8]) throws {
        guard !holds else { return }
        throw Failure(property: "\(property): \(String(decoding: bytes, as: UTF8.self))")
    }

    /// - Returns: the number of claims, or nil if the field is refused.
    static func digests(_ bytes: [UInt8]) throws -> Int? {
        let text = String(decoding: bytes, as: UTF8.self)
        let claims: [BodyDigests.Claim]
        do throws(FHIRFailure) { claims = try BodyDigests.claims(text, of: "F") } catch {
            try require(error.status == 400, "a refusal is the client's fault", bytes)
            return nil
        }
        let printed: [String] = claims.map {
            "sha-\($0.algorithm == .sha256 ? 256 : 512)=:\(Data($0.digest).base64EncodedString()):"
        }
        try require(
            (try? BodyDigests.claims(printed.joined(separator: ", "), of: "F")) == claims,
            "an accepted field has claims, which survive printing", bytes)
        // Only a quoted parameter may have a comma.
        let named: Int = bytes.split(separator: UInt8(ascii: ",")).count { member in
            let start = member.drop { $0 == 0x20 || $0 == 0x09 }.prefix(8)
            return ["sha-256=", "sha-512="].contains(
                String(decoding: start, as: UTF8.self).lowercased())
        }
        try require(
            claims.count >= named || bytes.contains(UInt8(ascii: "\"")),
            "no member with a known algorithm is ignored", bytes)
        return claims.count
    }

    /// - Returns: the number of the guide's extensions, or nil if the input is refused.
    static func options(_ bytes: [UInt8]) throws -> Int? {
        guard let tree = (try? JSONParser.parse(bytes))?.object else { return nil }
        let options: BackportOptions
        do throws(FHIRFailure) { options = try BackportOptions(tree) } catch {
            try require(error.status == 422, "a refusal is the client's fault", bytes)
            return nil
        }
        let all: [JSONValue] = extensions(in: .object(tree)).filter {
            $0["url"]?.string?.lowercased().contains("subscriptions-backport") == true
        }
        func values(_ name: String) -> [JSONValue] {
            all.filter { $0["url"]?.string == backport + name }.compactMap {
                $0.object?.members.first { $0.name.hasPrefix("value") }?.value
            }
        }
        func seconds(_ name: String) -> [Duration] {
            values(name).compactMap { if case .number(let text) = $0 { Int(text) } else { nil } }
                .map { .seconds($0) }
        }
        let honoured: [String] = [
            "filter-criteria", "payload-content", "heartbeat-period", "timeout", "max-count",
        ]
        try require(
            honoured.flatMap(values).count == all.count
                && options.filters == values("filter-criteria").map { $0.string ?? "" }
                && values("payload-content").map(\.string)
                    == (options.content.map { [$0.rawValue] } ?? [])
                && seconds("heartbeat-period") == (options.heartbeat.map { [$0] } ?? [])
                && seconds("timeout").map { min($0, .seconds(60)) }
                    == (options.timeout.map { [$0] } ?? []),
            "each of the guide's extensions is honoured or refused", bytes)
        try require(
            (seconds("heartbeat-period") + seconds("timeout")).allSatisfy { $0 >= .seconds(1) },
            "no period is shorter than a second", bytes)
        if (try? options.checkWithoutTopic(hasEvents: false)) != nil {
            try require(
                options.filters.isEmpty && options.content != .idOnly,
                "a search as criteria never sends more than was asked for", bytes)
        }
        if let topic = try? ChangeTopic(options) {
            let query = topic.search.unicodeScalars
            try require(
                options.filters.allSatisfy {
                    let condition = $0.unicodeScalars.drop { $0 != "=" }
                    return condition.isEmpty || query.contains(condition)
                }, "the topic's search has every filter", bytes)
        }
        return all.count
    }

    private static func extensions(in value: JSONValue) -> [JSONValue] {
        let members = (value.object?.members ?? []).filter { $0.name != "contained" }
        let own: [JSONValue] = members.filter { $0.name == "extension" }.flatMap {
            $0.value.array ?? [$0.value]
        }
        return own + ((value.array ?? []) + members.map(\.value)).flatMap(extensions)
    }
}
