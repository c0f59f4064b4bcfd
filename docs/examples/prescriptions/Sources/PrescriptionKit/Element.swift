/// A position in a FHIR resource, which may be empty. Errors name its path.
struct Element {
    private let json: JSON?
    private let path: String

    init(_ json: JSON?, path: String = "") {
        self.json = json
        self.path = path
    }

    var exists: Bool { json != nil }

    subscript(name: String) -> Element {
        let path = path.isEmpty ? name : "\(path).\(name)"
        guard case .object(let members) = json else { return Element(nil, path: path) }
        return Element(members[name], path: path)
    }

    func equals(_ text: String) -> Bool { json == .string(text) }

    func invalid(_ problem: String) -> InvalidMessage { InvalidMessage("\(path) \(problem)") }

    /// The elements of an array; none if the array is absent.
    func all() throws(InvalidMessage) -> [Element] {
        guard let json else { return [] }
        guard case .array(let values) = json else { throw invalid("must be an array") }
        return values.enumerated().map { Element($1, path: "\(path)[\($0)]") }
    }

    /// The single element of an array.
    func only() throws(InvalidMessage) -> Element {
        let found = try all()
        guard found.count == 1 else { throw invalid("must have exactly one element") }
        return found[0]
    }

    /// The single element of an array whose member `name` is `value`.
    func only(_ name: String, _ value: String) throws(InvalidMessage) -> Element {
        let found = try all().filter { $0[name].equals(value) }
        guard found.count == 1 else {
            throw invalid("must have exactly one element whose \(name) is \(value)")
        }
        return found[0]
    }

    /// A string that is safe to print on one line.
    func text() throws(InvalidMessage) -> String {
        guard exists else { throw invalid("is missing") }
        guard case .string(let text) = json, (1...1024).contains(text.utf8.count),
            !text.unicodeScalars.contains(where: { $0.properties.generalCategory == .control })
        else { throw invalid("must be a string of 1 to 1024 bytes without control characters") }
        return text
    }

    /// A string that is safe as a part of a key.
    func id() throws(InvalidMessage) -> String {
        let id = try text()
        let isPlain = id.allSatisfy {
            $0.isASCII && ($0.isLetter || $0.isNumber || "+-.".contains($0))
        }
        guard isPlain, id.count <= 64 else {
            throw invalid("must be at most 64 letters, digits, '+', '-' or '.'")
        }
        return id
    }

    /// An ODS code or a prescription ID, in capitals.
    func code() throws(InvalidMessage) -> String { try id().uppercased() }

    func nhsNumber() throws(InvalidMessage) -> String {
        guard let number = NHSNumber.normalized(try text()) else {
            throw invalid("is not a valid NHS number")
        }
        return number
    }
}

public enum NHSNumber {
    /// The ten digits without spaces; nil unless the last is the modulus 11 check digit.
    public static func normalized(_ text: String) -> String? {
        let number = text.filter { $0 != " " }
        let digits = number.compactMap { $0.isASCII ? $0.wholeNumberValue : nil }
        guard number.count == 10, digits.count == 10 else { return nil }
        let sum = zip(digits, (1...10).reversed()).reduce(0) { $0 + $1.0 * $1.1 }
        return sum % 11 == 0 ? number : nil
    }
}
