import FHIRSchema
import JSON

/// Checks a ViewDefinition of SQL on FHIR 2.0 or 3.0, and compiles its expressions.
struct ViewReader {
    private typealias Selection = ViewDefinition.Selection
    /// The possible types of the current item; nil if they are unknown.
    private typealias Types = [TypeDefinition]?

    /// These describe a view, and do not affect its rows.
    private static let metadata: String = """
        meta language text contained resourceDefinition url identifier version versionAlgorithmString \
        versionAlgorithmCoding title status experimental date publisher contact description useContext jurisdiction \
        purpose copyright copyrightLabel approvalDate lastReviewDate effectivePeriod topic author editor reviewer \
        endorser relatedArtifact profile
        """
    /// Rounds of `repeat` after which its types count as unknown.
    private static let repeatRoundsMax = 8

    let name: String?
    let resource: TypeDefinition
    private(set) var idlePaths: [String] = []
    /// The functions of views that its expressions call.
    private(set) var functions: Set<Function> = []
    private let view: ViewElement
    private var constants: [String: FHIRPathValue] = [:]
    private var regexSize = 0

    init(_ json: JSONValue) throws(ViewError) {
        guard json.serialized(upTo: ViewLimits.definitionBytesMax) != nil else {
            throw ViewError(
                at: "", "a view may have \(ViewLimits.definitionBytesMax) bytes", isLimit: true)
        }
        let view = try ViewElement(json, at: "")
        if let kind = try view.string("resourceType"), !Self.isViewType(kind) {
            throw view.error("resourceType", "must be ViewDefinition")
        }
        try view.allow(
            "resourceType name resource fhirVersion constant select where " + Self.metadata)
        guard let type = Schema.r4.resourceType(named: try view.requiredString("resource")),
            !type.isAbstract
        else { throw view.error("resource", "is not a resource type of FHIR R4") }
        let versions = try view.strings("fhirVersion")
        guard versions.isEmpty || versions.contains(where: { $0.hasPrefix("4.0") }) else {
            throw view.error("fhirVersion", "must include 4.0.1, the version of this server")
        }
        guard ["draft", "active", "retired", "unknown", nil].contains(try view.string("status"))
        else { throw view.error("status", "must be draft, active, retired or unknown") }
        (self.view, resource) = (view, type)
        name = view.object["name"] == nil ? nil : try view.name()
        for constant in try view.elements("constant") { try add(constant) }
    }

    /// Version 2.0 uses the URL of its logical model.
    private static func isViewType(_ text: String) -> Bool {
        text == "ViewDefinition" || text.hasSuffix("/StructureDefinition/ViewDefinition")
    }

    private mutating func add(_ constant: ViewElement) throws(ViewError) {
        let name = try constant.name()
        guard constants[name] == nil,
            !["rowIndex", "context", "resource", "rootResource"].contains(name)
        else { throw constant.error("name", "%\(name) is already defined") }
        let values = constant.object.members.filter { $0.name.hasPrefix("value") }
        guard values.count == 1 else {
            throw ViewError(at: constant.location, "needs one value, such as valueString")
        }
        try constant.allow("name " + values[0].name)
        guard let value = Self.constant(values[0].value, as: values[0].name.dropFirst(5)) else {
            throw constant.error(values[0].name, "is not a valid value of a primitive type")
        }
        constants[name] = value
    }

    private static func constant(_ json: JSONValue, as suffix: Substring) -> FHIRPathValue? {
        if suffix == "Integer64" {
            guard let number = json.string.flatMap({ Int($0) }) else { return nil }
            return .checked(integer: number) ?? .decimal(ExactDecimal(number))
        }
        let name = suffix.prefix(1).lowercased() + suffix.dropFirst()
        guard let type = Schema.r4.type(named: name), let primitive = type.primitive,
            json.kind == primitive.jsonKind, let value = FHIRNode(json, type: type).systemValue
        else { return nil }
        switch primitive {
        case .date, .dateTime, .instant, .time, .decimal:
            return value.systemType == .string ? nil : value
        case .integer, .positiveInt, .unsignedInt:
            guard case .integer(let number) = value else { return nil }
            return primitive == .integer || number >= (primitive == .positiveInt ? 1 : 0)
                ? value : nil
        default: return value
        }
    }

    mutating func conditions() throws(ViewError) -> [ViewDefinition.Path] {
        var paths: [ViewDefinition.Path] = []
        for element in try view.elements("where") {
            try element.allow("path description")
            let path = try compile("path", of: element)
            _ = try check(path, on: [resource])
            paths.append(path)
        }
        return paths
    }

    mutating func root() throws(ViewError) -> ViewDefinition.Selection {
        var root = Selection()
        root.selections = try selections("select", of: view, on: [resource], depth: 1)
        root.output = root.selections.flatMap(\.output)
        guard !root.output.isEmpty else { throw view.error("select", "needs at least one column") }
        var names: Set<String> = []
        for column in root.output where !names.insert(column.name).inserted {
            throw ViewError(at: column.path.location, "the column \(column.name) is defined twice")
        }
        return root
    }

    private mutating func selections(
        _ name: String, of parent: ViewElement, on types: Types, depth: Int
    ) throws(ViewError) -> [Selection] {
        var selections: [Selection] = []
        for element in try parent.elements(name) {
            guard depth <= ViewLimits.nestingMax else {
                throw ViewError(
                    at: element.location, "nests deeper than \(ViewLimits.nestingMax) levels",
                    isLimit: true)
            }
            selections.append(try selection(element, on: types, depth: depth))
        }
        return selections
    }

    private mutating func selection(_ element: ViewElement, on outer: Types, depth: Int)
        throws(ViewError) -> Selection
    {
        try element.allow("column select unionAll forEach forEachOrNull repeat")
        let directives = ["forEach", "forEachOrNull", "repeat"].filter { element.object[$0] != nil }
        guard directives.count <= 1 else {
            throw ViewError(
                at: element.location, "may have only one of forEach, forEachOrNull and repeat")
        }
        var (selection, types) = (Selection(), outer)
        if directives.first == "repeat" {
            var paths: [ViewDefinition.Path] = []
            for (number, text) in try element.strings("repeat").enumerated() {
                paths.append(try compile(text, at: element.location(of: "repeat[\(number)]")))
            }
            guard !paths.isEmpty else { throw element.error("repeat", "needs at least one path") }
            selection.iteration = .repeating(paths)
            types = try repeatedTypes(paths, on: outer)
        } else if let directive = directives.first {
            let path = try compile(directive, of: element)
            selection.iteration = .forEach(path, orNull: directive == "forEachOrNull")
            types = try check(path, on: outer)
        }
        for entry in try element.elements("column") {
            selection.columns.append(try column(entry, on: types))
        }
        selection.selections = try selections("select", of: element, on: types, depth: depth + 1)
        selection.union = try selections("unionAll", of: element, on: types, depth: depth + 1)
        let shared = selection.union.first?.output ?? []
        func agree(_ a: ViewDefinition.Column, _ b: ViewDefinition.Column) -> Bool {
            a.name == b.name && a.type === b.type && a.isLong == b.isLong
                && a.isCollection == b.isCollection
        }
        for (number, branch) in selection.union.enumerated()
        where !branch.output.elementsEqual(shared, by: agree) {
            throw element.error(
                "unionAll[\(number)]",
                "must have the columns of unionAll[0], in the same order, and with the same type and collection"
            )
        }
        selection.output = selection.columns + selection.selections.flatMap(\.output) + shared
        return selection
    }

    /// The types that the paths reach in any number of rounds.
    private mutating func repeatedTypes(_ paths: [ViewDefinition.Path], on start: Types)
        throws(ViewError) -> Types
    {
        for path in paths { _ = try check(path, on: nil) }
        guard let start else { return nil }
        var reached: [TypeDefinition] = []
        for _ in 0..<Self.repeatRoundsMax {
            var (idle, known): ([String], Int) = ([], reached.count)
            for path in paths {
                let found: Types
                do { found = try check(path, on: start + reached) } catch {
                    idle.append(path.location)
                    continue
                }
                guard let found else { return nil }
                for type in found where !reached.contains(where: { $0 === type }) {
                    reached.append(type)
                }
            }
            guard reached.count == known else { continue }
            idlePaths += idle
            return reached.isEmpty ? nil : reached
        }
        return nil
    }

    private mutating func column(_ element: ViewElement, on types: Types) throws(ViewError)
        -> ViewDefinition.Column
    {
        try element.allow("name path description collection type tag tags")
        let (name, path) = (try element.name(), try compile("path", of: element))
        _ = try check(path, on: types)
        let collection: JSONValue = element.object["collection"] ?? false
        guard case .bool(let isCollection) = collection else {
            throw element.error("collection", "must be true or false")
        }
        for tag in try element.elements("tag") + element.elements("tags") {
            try tag.allow("name value")
            _ = (try tag.requiredString("name"), try tag.requiredString("value"))
        }
        var column = ViewDefinition.Column(name: name, path: path, isCollection: isCollection)
        if let text = try element.string("type") {
            let prefix = "http://hl7.org/fhir/StructureDefinition/"
            let code = text.hasPrefix(prefix) ? String(text.dropFirst(prefix.count)) : text
            column.isLong = code == "integer64"
            column.type = Schema.r4.type(named: column.isLong ? "integer" : code)
            guard column.type != nil else {
                throw element.error("type", "is not a type of FHIR R4")
            }
        }
        return column
    }

    private mutating func compile(_ name: String, of element: ViewElement) throws(ViewError)
        -> ViewDefinition.Path
    {
        try compile(try element.requiredString(name), at: element.location(of: name))
    }

    private mutating func compile(_ text: String, at location: String) throws(ViewError)
        -> ViewDefinition.Path
    {
        do {
            let steps = try Parser.parse(
                text, constants: constants, regexSize: &regexSize, used: &functions)
            return ViewDefinition.Path(steps: steps, location: location)
        } catch {
            throw ViewError(at: location, error)
        }
    }

    /// A misspelt element would otherwise give an empty column or table.
    private func check(_ path: ViewDefinition.Path, on types: Types) throws(ViewError) -> Types {
        do {
            return try StrictChecker(context: resource, checksPaths: true).check(
                path.steps, on: types)
        } catch {
            throw ViewError(at: path.location, error)
        }
    }
}
