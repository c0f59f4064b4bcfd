import Primitives

/// The record terms that new versions lack, and that stored versions may have without rows. The host supplies them.
package final class RetiredTerms: Sendable {
    private let byName: [ArraySlice<UInt8>: CoveredType]
    private let keptName: Bytes
    private let keptPrefix: Bytes

    /// - Parameters:
    ///   - types: words of a type, the number of its parameter `identifier`, and `code=number` for its other parameters,
    ///     with commas between them. These numbers, and the word's place, are those in derived terms.
    ///   - keptName: the one name whose values are not retired if they start with `keptPrefix`.
    package init(types: String, keptName: String, keptPrefix: String) {
        var byName: [ArraySlice<UInt8>: CoveredType] = [:]
        for (index, word) in types.split(whereSeparator: \.isWhitespace).enumerated() {
            let fields = word.split(separator: ",")
            byName[Bytes(fields[0].utf8)[...]] = CoveredType(
                fields[0], number: UInt8(index + 1), parameters: fields.dropFirst())
        }
        self.byName = byName
        (self.keptName, self.keptPrefix) = (Bytes(keptName.utf8), Bytes(keptPrefix.utf8))
    }

    /// The type whose name is followed by `separator` at the start of `text`.
    func type(in text: Bytes, before separator: Unicode.Scalar) -> CoveredType? {
        text.firstIndex(of: UInt8(ascii: separator)).flatMap { byName[text[..<$0]] }
    }

    func keeps(_ name: Bytes, _ value: Bytes) -> Bool {
        name == keptName && value.count >= keptPrefix.count
            && value[..<keptPrefix.count] == keptPrefix[...]
    }
}

/// The names of one type's record terms that a key or a derived entry can cover.
final class CoveredType: Sendable {
    let names: [CoveredName]
    /// The length and the form of each name. Reading them counts no references, on which threads would contend.
    let shapes: [(bytes: Int, form: CoveredName.Form)]
    /// The names, one after the other.
    private let spellings: Bytes

    fileprivate init(_ type: Substring, number: UInt8, parameters: ArraySlice<Substring>) {
        func name(_ code: String, _ form: CoveredName.Form, _ parameter: UInt8) -> CoveredName {
            CoveredName(
                name: Bytes("\(type).\(code)".utf8), keyPrefix: Bytes("\(type)/".utf8), form: form,
                head: [number, parameter, form.tag])
        }
        var names = [name("_id", .id, 0)]
        for field in parameters {
            let parts = field.split(separator: "=")
            let code = parts.count == 1 ? "identifier" : String(parts[0])
            guard let parameter = parts.last.flatMap({ UInt8($0) }) else {
                preconditionFailure("parameter \(field) of \(type) has no number")
            }
            switch code {
            case "family", "given":
                names += [
                    name(code, .folded, parameter), name(code + ":exact", .capitalised, parameter),
                ]
            case "birthdate":
                names += [name(code, .day, parameter), name(code + ":end", .dayEnd, parameter)]
            default:
                names += [name(code, .token, parameter), name(code + "|", .systemToken, parameter)]
            }
        }
        self.names = names
        shapes = names.map { ($0.name.count, $0.form) }
        spellings = names.flatMap(\.name)
    }

    func name(_ name: Bytes) -> CoveredName? { number(of: name).map { names[$0] } }

    /// Its place in `names`.
    func number(of name: Bytes) -> Int? {
        name.withUnsafeBytes { wanted in
            spellings.withUnsafeBytes { all in
                var start = 0
                for number in shapes.indices {
                    let end = start + shapes[number].bytes
                    let own = PackedRows.Raw(rebasing: all[start..<end])
                    if own.count == wanted.count, PackedRows.compare(own, wanted) == 0 {
                        return number
                    }
                    start = end
                }
                return nil
            }
        }
    }
}
