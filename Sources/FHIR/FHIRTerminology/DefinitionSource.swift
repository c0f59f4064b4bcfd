import JSON
import SNOMED

/// Finds stored definitions by canonical URL.
package protocol DefinitionSource {
    /// - Parameters:
    ///   - type: `StructureDefinition`, `ValueSet`, `CodeSystem`, `ConceptMap` or `Questionnaire`.
    ///   - version: nil selects the latest; see `Canonical.isVersion(_:before:)`.
    /// - Returns: nil if there is no such definition. Callers pass thrown errors on unchanged.
    func definition(_ type: String, url: String, version: String?) throws -> JSONValue?

    /// Returns the release of SNOMED CT and dm+d that is in use. It is called only if one is needed.
    func release() throws -> Release?

    /// Throws if `release` returns nil only because the release cannot be read.
    func requireRelease() throws

    /// Returns all stored ConceptMaps.
    func conceptMaps() throws -> [JSONValue]

    /// Returns the URL and version of every stored CodeSystem.
    func codeSystems() throws -> [Canonical]
}

extension DefinitionSource {
    package func release() throws -> Release? { nil }
    package func requireRelease() throws {}
    package func conceptMaps() throws -> [JSONValue] { [] }
    package func codeSystems() throws -> [Canonical] { [] }
}

/// Definitions from a list of resources. Resources without a `url` are skipped.
package struct InMemoryDefinitions: DefinitionSource, Sendable {
    private var resources: [[String]: [JSONValue]] = [:]
    private let loadedRelease: Release?

    package init(_ resources: [JSONValue] = [], release: Release? = nil) {
        loadedRelease = release
        for resource in resources {
            guard let type = resource["resourceType"]?.string, let url = resource["url"]?.string
            else { continue }
            self.resources[[type, url], default: []].append(resource)
        }
    }

    /// Of two resources with the same URL and version, the later one in the list is returned.
    package func definition(_ type: String, url: String, version: String?) -> JSONValue? {
        resources[[type, url], default: []].reversed()
            .filter { version == nil || $0["version"]?.string == version }
            .max { Canonical.isVersion($0["version"]?.string, before: $1["version"]?.string) }
    }

    package func release() -> Release? { loadedRelease }
    package func conceptMaps() -> [JSONValue] { all("ConceptMap") }
    package func codeSystems() -> [Canonical] { all("CodeSystem").map(Canonical.init(of:)) }

    private func all(_ type: String) -> [JSONValue] {
        resources.filter { $0.key[0] == type }.sorted { $0.key[1] < $1.key[1] }.flatMap(\.value)
    }
}
