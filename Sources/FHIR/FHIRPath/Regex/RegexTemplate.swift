/// A piece of the substitution argument of `replaceMatches()`.
enum RegexTemplate {
    case scalar(UInt32)
    case group(Int)

    static func parse(_ text: String, for program: RegexProgram) throws(FHIRPathError) -> [Self] {
        var rest = text.unicodeScalars[...]
        var pieces: [Self] = []
        func digit() -> Int? { rest.first.flatMap { Int(String($0)) } }
        while let scalar = rest.popFirst() {
            var group: Int?
            if scalar == "$", rest.first == "{", let end = rest.firstIndex(of: "}") {
                let name = String(rest[..<end].dropFirst())
                rest = rest[end...].dropFirst()
                group = program.groupNames[name] ?? Int(name) ?? -1
            } else if scalar == "$", var number = digit() {
                rest.removeFirst()
                // A second digit belongs to the number only if that group exists.
                if let next = digit(), number * 10 + next < program.groupCount {
                    number = number * 10 + next
                    rest.removeFirst()
                }
                group = number
            }
            guard let group else {
                pieces.append(.scalar((scalar == "\\" ? rest.popFirst() ?? scalar : scalar).value))
                continue
            }
            guard (0..<program.groupCount).contains(group) else {
                throw .evaluation("the substitution refers to a group that the pattern lacks")
            }
            pieces.append(.group(group))
        }
        return pieces
    }
}
