import FHIRCore
import JSON
import Primitives
import RecordModel
import RecordStore

/// A member's copy of the definitions in the first partition, which apply to the whole base.
package final class SharedDefinitions: Sendable {
    package static let types: Set<String> = [
        "SearchParameter", "StructureDefinition", "ValueSet", "CodeSystem",
    ]

    /// The live versions by key.
    package let versions: [Bytes: RecordVersion]
    package let unique: [UniqueParameter]
    let specs: [ParameterSpec]
    let unindexed: UnindexedParameters
    private let urls: [Bytes: String]
    private let keysByURL: [String: [Bytes]]

    /// - Parameters:
    ///   - uniqueSince: older unique parameters are not in force; nil if none is.
    ///   - earlier: saves parsing the versions that it has too.
    package init(
        _ versions: [RecordVersion], uniqueSince: Revision?, replacing earlier: SharedDefinitions?
    ) throws {
        let ordered = versions.sorted { $0.position < $1.position }
        var urls: [Bytes: String] = [:]
        for version in ordered {
            let isKnown = earlier?.versions[version.key]?.modRevision == version.modRevision
            urls[version.key] =
                try isKnown
                ? earlier?.urls[version.key] : Self.resource(version)?.tree["url"]?.string
        }
        let parameters: [Resource] = try ordered.filter {
            $0.key.starts(with: "SearchParameter/".utf8)
        }.compactMap(Self.resource)
        self.versions = Dictionary(ordered.map { ($0.key, $0) }) { $1 }
        self.urls = urls
        keysByURL = Dictionary(grouping: ordered.map(\.key)) { urls[$0] ?? "" }
        specs = ParameterSpec.all(in: parameters.filter { $0.tree["status"] == "active" }) {
            $0.tree
        }
        unindexed = UnindexedParameters(definedBy: parameters.map(\.tree))
        let inForce: [Resource] =
            uniqueSince.map { since in parameters.filter { $0.record.modRevision >= since } } ?? []
        unique = UniqueParameter.added(by: inForce.map(\.tree), to: [])
    }

    /// As `SearchView.canonical`.
    package func canonical(_ type: String, url: String, version: String?) throws -> [Resource] {
        let keys: [Bytes] = (keysByURL[url] ?? []).filter { ResourceKey($0)?.type == type }
        return try keys.compactMap { try versions[$0].flatMap(Self.resource) }.filter {
            version == nil || version == $0.tree["version"]?.string
        }
    }

    private static func resource(_ version: RecordVersion) throws -> Resource? {
        try version.content.flatMap {
            try Resource(checking: $0, position: version.position(from: PartitionLayout.first))
        }
    }
}
