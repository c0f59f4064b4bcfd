import JSON
import SNOMED

/// The record that lists a cluster's terminology releases, and names the one in use (docs/formats/terminology-release.md).
package struct ReleaseCatalogue: Equatable, Sendable {
    package struct Entry: Equatable, Sendable {
        /// Of the whole release, in hexadecimal.
        package let sha256: String
        package let bytes: Int
        /// The editions' versions.
        package let snomed: String?
        package let dmd: String?
        /// Of SNOMED CT's concepts, its reference sets' members, and dm+d's concepts.
        let counts: [Int]

        package var id: String { String(sha256.prefix(12)) }

        /// The key of each chunk, with the bytes of the release that it holds.
        package var chunks: [(key: String, range: Range<Int>)] {
            stride(from: 0, to: bytes, by: chunkBytes).map {
                ("\(chunkPrefix)\(id)/\($0 / chunkBytes)", $0..<min(bytes, $0 + chunkBytes))
            }
        }

        /// What users would lose if this release replaced another.
        package func losses(replacing old: Entry) -> [String] {
            let versions: [String] = [("SNOMED CT", snomed, old.snomed), ("dm+d", dmd, old.dmd)]
                .compactMap { name, new, old in
                    guard let old, Canonical.isVersion(new, before: old) else { return nil }
                    return new.map { "its \(name) is \($0), which comes before \(old)" }
                        ?? "it has no \(name)"
                }
            guard versions.isEmpty else { return versions }
            // A snapshot keeps its retired rows, so far fewer mean that a package or a file is missing.
            return zip(
                ["concepts of SNOMED CT", "members of reference sets", "concepts of dm+d"],
                zip(counts, old.counts)
            )
            .filter { $1.0 < $1.1 - $1.1 / 100 }.map { "it has \($1.0) \($0) in place of \($1.1)" }
        }
    }

    package static let keyspace: String = "terminology"
    package static let key: String = "$catalogue"
    package static let chunkPrefix: String = "$chunk/"
    /// In keyspace `system`, before a member's ID: the releases that it has open, and on a second line its problem.
    package static let memberPrefix: String = "terminology/"
    package static let chunkBytes: Int = 1 << 20
    package static let releaseBytesMax: Int = 2 << 30
    /// A further import replaces the oldest that is neither `current` nor `previous`.
    package static let releasesMax: Int = 3
    /// A member uses `current` for so long after it began to read the record, unless that had a `next`.
    package static let lease: Duration = .seconds(2)

    /// In the order of their imports.
    package var releases: [Entry] = []
    package var current: String?
    package var previous: String?
    /// Set while a switch waits for the members' leases to end.
    package var next: String?

    package init() {}

    package init(decoding bytes: [UInt8]) throws(TerminologyError) {
        let damaged = TerminologyError(
            .invalid,
            "the record \(Self.key) of keyspace \(Self.keyspace) is damaged, or from a later version"
        )
        guard let json = try? JSONParser.parse(bytes), json["format"] == 1,
            let listed = json["releases"]?.array, listed.count <= Self.releasesMax
        else { throw damaged }
        for entry in listed {
            guard let sha256 = entry["sha256"]?.string, sha256.utf8.count == 64,
                sha256.utf8.allSatisfy("0123456789abcdef".utf8.contains),
                case .number(let text)? = entry["bytes"], let size = Int(text),
                (1...Self.releaseBytesMax).contains(size), let counts = entry["counts"]?.array
            else { throw damaged }
            let numbers: [Int] = counts.compactMap { (count: JSONValue) -> Int? in
                count.text.flatMap { UInt32($0) }.map { Int($0) }
            }
            guard numbers.count == counts.count else { throw damaged }
            releases.append(
                Entry(
                    sha256: sha256, bytes: size, snomed: entry["snomed"]?.string,
                    dmd: entry["dmd"]?.string, counts: numbers))
        }
        (current, previous, next) = (
            json["current"]?.string, json["previous"]?.string, json["next"]?.string
        )
        guard [current, previous, next].allSatisfy({ $0 == nil || self[$0] != nil }) else {
            throw damaged
        }
    }

    package subscript(id: String?) -> Entry? { releases.first { $0.id == id } }

    package var encoded: [UInt8] {
        func object(_ members: [(String, String?)]) -> JSONObject {
            JSONObject(
                members.compactMap { name, text in text.map { JSONObject.Member(name, .string($0)) }
                })
        }
        var json: JSONObject = object([
            ("current", current), ("previous", previous), ("next", next),
        ])
        json["format"] = 1
        json["releases"] = .array(
            releases.map { release in
                var entry: JSONObject = object([
                    ("sha256", release.sha256), ("snomed", release.snomed), ("dmd", release.dmd),
                ])
                entry["bytes"] = .number(String(release.bytes))
                entry["counts"] = .array(release.counts.map { .number(String($0)) })
                return .object(entry)
            })
        return JSONValue.object(json).serialized()
    }
}

extension ReleaseCatalogue.Entry {
    package init(_ release: Release, sha256: String) {
        let members: Int = (release.snomed?.referenceSets ?? []).reduce(0) { $0 + $1.members.count }
        self.init(
            sha256: sha256, bytes: release.byteCount, snomed: release.snomed?.version,
            dmd: release.dmd?.version,
            counts: [release.snomed?.conceptCount ?? 0, members, release.dmd?.conceptCount ?? 0])
    }
}
