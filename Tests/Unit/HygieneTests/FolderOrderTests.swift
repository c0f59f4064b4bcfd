import Testing

/// The top folders of `Sources` import each other in one direction.
@Suite struct FolderOrderTests {
    /// From `docs/ARCHITECTURE.md`, the lowest first.
    static let order = [
        "Core", "Platform", "Backup", "Server", "FHIR", "NHS", "Client", "Tools", "Recovery",
        "Programs",
    ]

    static func upwardImports(in files: [Repository.File], targets: [String: [String]]) -> [String]
    {
        var heights: [String: Int] = [:]
        for (height, folder) in order.enumerated() {
            for target in targets[folder] ?? [] { heights[target] = height }
        }
        return files.flatMap { file -> [String] in
            let own = heights[String(file.path.split(separator: "/")[2])] ?? 0
            return SourceCode(file.text).imports.filter { heights[$0.module] ?? 0 > own }
                .map { "\(file.path):\($0.line): \($0.module) is in a higher folder" }
        }
    }

    @Test func aFolderImportsOnlyThoseBelowIt() throws {
        let repository = Repository()
        #expect(try repository.names(in: "Sources") == Self.order.sorted())
        let targets = try Self.order.map { ($0, try repository.names(in: "Sources/\($0)")) }
        let files = try repository.files(below: "Sources", extensions: ["swift"])
        #expect(
            Self.upwardImports(in: files, targets: Dictionary(uniqueKeysWithValues: targets)) == [])
    }

    @Test func anUpwardImportIsFound() {
        let file = Repository.File(
            path: "Sources/Server/Node/A.swift",
            text: "import Raft\nimport Routes\nimport Search\nimport Foundation\n")
        let targets = ["Core": ["Raft"], "Server": ["Node", "Routes"], "FHIR": ["Search"]]
        #expect(
            Self.upwardImports(in: [file], targets: targets) == [
                "Sources/Server/Node/A.swift:3: Search is in a higher folder"
            ])
    }
}
