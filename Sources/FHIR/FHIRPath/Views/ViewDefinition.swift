import FHIRSchema
import JSON

/// A checked and compiled ViewDefinition of SQL on FHIR, which turns resources of one type into the rows of a table.
package struct ViewDefinition: Sendable {
    struct Path: Sendable {
        var steps: Steps
        /// Its place in the definition, such as `select[0].column[1].path`.
        var location: String
    }

    struct Column: Sendable {
        var name: String
        var path: Path
        var isCollection: Bool
        var type: TypeDefinition?
        /// The type is `integer64`, which R4 lacks, so `type` is `integer`.
        var isLong = false
    }

    struct Selection: Sendable {
        enum Iteration: Sendable {
            case once
            case forEach(Path, orNull: Bool)
            case repeating([Path])
        }

        var iteration = Iteration.once
        var columns: [Column] = []
        var selections: [Selection] = []
        var union: [Selection] = []
        /// All columns of its rows, in order.
        var output: [Column] = []
    }

    package let name: String?
    package let resource: TypeDefinition
    /// The locations of the paths of `repeat` that can select nothing. The specification's tests allow these.
    package let idlePaths: [String]
    /// It calls `getCurrentNhsNumber()` or `getPseudonym()`.
    package let looksUpPatients: Bool
    package let hasPseudonyms: Bool
    let conditions: [Path]
    let root: Selection

    package var columnNames: [String] { root.output.map(\.name) }

    package init(_ json: JSONValue) throws(ViewError) {
        var reader = try ViewReader(json)
        (name, resource) = (reader.name, reader.resource)
        conditions = try reader.conditions()
        root = try reader.root()
        idlePaths = reader.idlePaths
        hasPseudonyms = reader.functions.contains(.getPseudonym)
        looksUpPatients = hasPseudonyms || reader.functions.contains(.getCurrentNhsNumber)
    }

    /// Whether it is usable as the name of a table or column.
    package static func isName(_ text: String) -> Bool {
        func isLetter(_ byte: UInt8) -> Bool { (0x61...0x7A).contains(byte | 0x20) }
        return text.utf8.first.map(isLetter) == true && text.utf8.count <= ViewLimits.nameBytesMax
            && text.utf8.allSatisfy { isLetter($0) || (0x30...0x39).contains($0) || $0 == 0x5F }
    }
}

/// The inputs of a view other than its resources.
package struct ViewEnvironment {
    /// Returns the current NHS number or the pseudonym of the patient whom a Reference names; nil if there is none.
    package typealias PatientLookup = (_ reference: JSONValue, _ isPseudonym: Bool) -> String?
    /// Whether a string, Coding or CodeableConcept is in a value set; nil if that cannot be judged.
    package typealias CodeLookup = (_ value: JSONValue, _ valueSet: String) -> Bool?

    /// Without it, `memberOf()` knows only the value sets of R4's required bindings.
    package var memberOf: CodeLookup?
    let base: String
    let now: Temporal?
    let isValid: (String, PrimitiveType) -> Bool
    let patient: PatientLookup

    /// - Parameters:
    ///   - base: the server's URL. `getReferenceKey()` takes absolute references below it for local.
    ///   - now: for `now()` and `today()`.
    ///   - isValid: whether a text is a value of a type.
    package init(
        base: String, now: Temporal?, isValid: @escaping (String, PrimitiveType) -> Bool,
        patient: @escaping PatientLookup
    ) {
        (self.base, self.now, self.isValid, self.patient) = (base, now, isValid, patient)
    }
}

/// A definition that is invalid, or a resource that does not fit it. Messages never quote a resource's contents.
package struct ViewError: Error, Sendable, CustomStringConvertible {
    /// The place in the definition; empty for all of it.
    package var location: String
    package var message: String
    /// One of `ViewLimits` or `FHIRPathLimits` was exceeded.
    package var isLimit = false
    var isUndecided = false

    package var description: String { location.isEmpty ? message : "\(location): \(message)" }

    init(at location: String, _ message: String, isLimit: Bool = false) {
        (self.location, self.message, self.isLimit) = (location, message, isLimit)
    }

    init(at location: String, _ error: FHIRPathError) {
        self.init(at: location, error.description, isLimit: error.kind == .limit)
        isUndecided = error.kind == .undecided
    }
}

/// Exceeding one throws a `ViewError`. All expressions share one budget of `FHIRPathLimits.stepsDefault` per resource.
package enum ViewLimits {
    package static let definitionBytesMax = 128 << 10
    package static let nameBytesMax = 128
    package static let nestingMax = 16
    /// Rows times columns, for one resource.
    package static let cellsMax = 1_000_000
    /// The text of one resource's rows.
    package static let outputBytesMax = 32 << 20
}
