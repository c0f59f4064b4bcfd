import Consensus
import Primitives

/// What each of the node's last starts has drawn by chance: `DATA-DIR/starts`. A start names them to the
/// peers. Where one remembers another number for one of them, this directory is a copy from before that
/// start, and what the node has promised since is forgotten (`Registration`).
struct StartNumbers: Equatable, Sendable {
    private static let fileName = "starts"

    /// By incarnation, of the last `Registration.earlierMax` and this one.
    private(set) var drawn: [UInt64: UInt64]

    /// Counts a start, durably when it returns. It must be written before the incarnation is, which says
    /// that the start has taken place: a crash between the two leaves a number that nobody has heard of,
    /// and the next start draws another one in its place.
    ///
    /// - Parameter path: the node's data directory.
    static func count(
        _ incarnation: UInt64, path: String
    ) throws(ConfigurationError) -> StartNumbers {
        var numbers = StartNumbers(drawn: [:])
        if let text = try DataDirectory.readFile("\(path)/\(fileName)") {
            guard let parsed = parse(text) else {
                throw ConfigurationError(
                    "--data-dir \(path): the file starts is damaged; do not start this node "
                        + "from it: move the directory aside and check the disk")
            }
            numbers = parsed
        }
        numbers.drawn = numbers.drawn.filter { earlier, _ in
            earlier < incarnation && incarnation - earlier <= UInt64(Registration.earlierMax)
        }
        numbers.drawn[incarnation] = .random(in: 1 ... .max)
        try DataDirectory.replace(fileName, in: path, with: numbers.body)
        return numbers
    }

    /// As `RestoredState.starts` wants them: of this start and of those before it, zero where no number is
    /// known.
    func latest(_ incarnation: UInt64) -> [UInt64] {
        guard let first = drawn.keys.min() else { return [] }
        return (first...incarnation).reversed().map { drawn[$0] ?? 0 }
    }

    private var body: String {
        var body = "version 1\n"
        for (incarnation, number) in drawn.sorted(by: { $0.key < $1.key }) {
            body += "start \(incarnation) \(String(number, radix: 16))\n"
        }
        return body
    }

    /// nil: not what `body` wrote.
    private static func parse(_ text: String) -> StartNumbers? {
        var numbers = StartNumbers(drawn: [:])
        for line in text.split(separator: "\n") {
            let words = line.split(separator: " ")
            if words.first == "start", words.count == 3, let incarnation = UInt64(words[1]),
                let number = UInt64(words[2], radix: 16)
            {
                numbers.drawn[incarnation] = number
            }
        }
        let body = numbers.body
        let checksum = String(CRC32C.checksum(Array(body.utf8)), radix: 16)
        return text == body + "crc32c \(checksum)\n" ? numbers : nil
    }
}
