import Foundation

/// Swift source as the rules see it: without comments and without what stands in string literals.
struct SourceCode {
    /// Line by line, comments and literals replaced by blanks.
    let lines: [String]

    init(_ text: String) {
        // C's string functions do the scanning: an unoptimised loop over characters takes a minute.
        var code = Array(text.utf8CString)
        var lines: [String] = []
        code.withUnsafeMutableBufferPointer { buffer in
            guard let start = buffer.baseAddress else { return }
            Self.blankCommentsAndLiterals(from: start)
            var rest: UnsafeMutablePointer<CChar>? = start
            while let line = strsep(&rest, "\n") { lines.append(String(cString: line)) }
        }
        self.lines = lines
    }

    private static func blankCommentsAndLiterals(from start: UnsafeMutablePointer<CChar>) {
        var rest = start
        func starts(_ token: String) -> Bool { strncmp(rest, token, token.utf8.count) == 0 }
        func skip(_ count: Int) {
            let end = rest + strnlen(rest, count)
            while rest < end {
                if rest.pointee != 0x0A { rest.pointee = 0x20 }
                rest += 1
            }
        }
        func skipText() { skip(starts("\\") ? 2 : max(1, strcspn(rest, "\\\"\n"))) }
        while rest.pointee != 0 {
            if starts("//") {
                skip(strcspn(rest, "\n"))
            } else if starts("/*") {
                var depth = 0
                repeat {
                    let step = starts("/*") ? 1 : starts("*/") ? -1 : 0
                    depth += step
                    skip(step == 0 ? 1 : 2)
                } while depth > 0 && rest.pointee != 0
            } else if starts("\"\"\"") {
                skip(3)
                while rest.pointee != 0, !starts("\"\"\"") { skipText() }
                skip(3)
            } else if starts("\"") {
                skip(1)
                while rest.pointee != 0, !starts("\""), !starts("\n") { skipText() }
                skip(1)
            } else {
                rest += max(1, strcspn(rest, "/\""))
            }
        }
    }

    /// The modules that are imported, with their lines, counted from 1.
    var imports: [(line: Int, module: String)] {
        lines.enumerated().compactMap { number, line in
            guard line.hasBytes("import") else { return nil }
            let words = line.split(separator: " ")
            guard let position = words.firstIndex(of: "import"),
                words[..<position].allSatisfy({ $0.hasPrefix("@") || Self.access.contains($0) }),
                let name = words.last, words.count > position + 1
            else { return nil }
            return (number + 1, String(name.split(separator: ".")[0]))
        }
    }

    private static let access: Set<Substring> = [
        "public", "package", "internal", "fileprivate", "private",
    ]

    /// Lines, counted from 1, on which a result is a tuple that awaits after its first element.
    var tuplesAcrossAwait: [Int] {
        lines.indices.filter { number in
            let line = lines[number]
            guard line.hasBytes(" ("),
                lines[number...].prefix(4).contains(where: { $0.hasBytes("await ") })
            else { return false }
            let next = lines[(number + 1)...].prefix(8).joined(separator: " ")
            return line.ranges(of: " (").contains { open in
                let words = line[..<open.lowerBound].split(separator: " ")
                let lead = words.last { $0 != "try" && $0 != "await" }
                guard [nil, "return", "in", "{"].contains(lead) else { return false }
                var (depth, later) = (1, String?.none)
                for character in line[open.upperBound...] + next where depth > 0 {
                    if "([{".contains(character) { depth += 1 }
                    if ")]}".contains(character) { depth -= 1 }
                    if character == ",", depth == 1, later == nil { later = "" }
                    later?.append(character)
                }
                return later.map { words.last == "await" || $0.hasBytes("await ") } ?? false
            }
        }.map { $0 + 1 }
    }

    /// Lines, counted from 1, on which a call's arguments do not name what they are drawn from:
    /// `.random(in: 1...6)`, but not `.random(in: 1...6, using: &generator)`.
    func callsWithoutGenerator(_ names: [String]) -> [Int] {
        let joined = lines.joined(separator: "\n")
        guard names.contains(where: { joined.hasBytes(".\($0)(") }) else { return [] }
        let text = Array(joined)
        var found: [Int] = []
        var line = 1
        for (at, character) in text.enumerated() {
            if character.isNewline { line += 1 }
            guard character == "." else { continue }
            let name = text[(at + 1)...].prefix { $0.isLetter }
            let open = at + 1 + name.count
            guard names.contains(String(name)), open < text.count, text[open] == "(" else {
                continue
            }
            var depth = 0
            var end = open
            while end < text.count {
                if text[end] == "(" { depth += 1 }
                if text[end] == ")" { depth -= 1 }
                if depth == 0 { break }
                end += 1
            }
            if !String(text[open..<end]).contains("using:") { found.append(line) }
        }
        return found
    }
}

extension String {
    /// `contains`, by bytes: a quick filter before an exact rule.
    func hasBytes(_ part: String) -> Bool {
        // `strstr` would stop at a NUL.
        strstr(self, part) != nil || strlen(self) < utf8.count && contains(part)
    }
}
