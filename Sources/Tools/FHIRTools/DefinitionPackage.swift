import JSON

/// The conformance resources of a FHIR package or of a directory, read into memory.
struct DefinitionPackage {
    /// In the order of installation: later types refer to earlier ones.
    static let types = [
        "CodeSystem", "ValueSet", "NamingSystem", "ConceptMap", "StructureDefinition",
        "SearchParameter", "OperationDefinition", "CompartmentDefinition", "GraphDefinition",
        "MessageDefinition", "StructureMap", "Questionnaire", "CapabilityStatement",
        "TerminologyCapabilities", "ImplementationGuide",
    ]

    private(set) var definitions: [Document] = []
    /// `name#version` of the packages that this one needs, except the R4 core.
    private(set) var dependencies: [String] = []

    init(path: String, notify: @escaping NoticeHandler) throws {
        var documents: [Document] = []
        if InputFiles.isDirectory(path) {
            try InputFiles.read([path], notify: notify, exclude: Self.exclusion) {
                documents.append(Document(origin: $0.origin, value: $0.value))
            }
        } else {
            do {
                documents = try Self.unpack(path, notify)
            } catch {
                throw ToolError("cannot read the package \(path): \(error)")
            }
        }
        for document in documents { try add(document, notify) }
        guard !definitions.isEmpty else { throw ToolError("\(path) has no conformance resources") }
    }

    private static func exclusion(_ name: String) -> String? {
        ["example", "examples", "other", "openapi", "node_modules"].contains(name.lowercased())
            ? "not a directory of definitions" : nil
    }

    /// Definitions are directly in `package/` ("NPM Package Specification", "Format").
    private static func unpack(_ path: String, _ notify: @escaping NoticeHandler) throws
        -> [Document]
    {
        var documents: [Document] = []
        let input = try ByteStream(file: OpenFile(reading: path)).decompressed()
        try TarReader(input: input).forEach { name, content in
            let parts = name.split(separator: "/").filter { $0 != "." }
            let file = "\(path)/\(name)"
            guard parts.count == 2, parts[0] == "package" else {
                return notify(Notice(.skipped, Origin(file: file), "not directly in package/"))
            }
            guard var content, !parts[1].hasPrefix("."),
                ["json", "xml"].contains(InputFiles.format(of: name))
            else { return notify(Notice(.skipped, Origin(file: file), "not a definition")) }
            let reader = DocumentReader(file: file) { item in
                switch item {
                case .document(let found):
                    documents.append(Document(origin: found.origin, value: found.value))
                case .notice(let notice): notify(notice)
                }
            }
            let bytes = ByteStream {
                defer { content = [] }
                return content
            }
            try reader.read { bytes }
        }
        return documents
    }

    private mutating func add(_ document: Document, _ notify: NoticeHandler) throws {
        let value = document.value
        if InputFiles.name(of: document.origin.file) == "package.json" {
            let versions = value["fhirVersions"]?.array?.compactMap(\.string) ?? []
            guard versions.isEmpty || versions.contains(where: { $0.hasPrefix("4.0") }) else {
                throw ToolError(
                    "the package is for FHIR \(versions.joined(separator: ", ")), not R4 (4.0.1)")
            }
            for member in value["dependencies"]?.object?.members ?? []
            where member.name != "hl7.fhir.r4.core" {
                dependencies.append("\(member.name)#\(member.value.string ?? "")")
            }
        } else if Self.types.contains(value["resourceType"]?.string ?? "") {
            definitions.append(document)
        } else {
            notify(Notice(.skipped, Origin(file: document.origin.file), "not a definition"))
        }
    }
}
