/// Verified tokens for one generation of the key set. When half of `bytesMax` has been added, the tokens that were not
/// used during that time are dropped.
struct TokenCache {
    private struct Key: Hashable {
        var text: String
        var base: String

        /// A token ends with its signature, and only verified tokens are added, so that part tells them apart.
        func hash(into hasher: inout Hasher) {
            var text: String = text
            text.withUTF8 {
                hasher.combine(
                    bytes: UnsafeRawBufferPointer(UnsafeBufferPointer(rebasing: $0.suffix(32))))
            }
        }

        /// The lengths rule out texts that are only canonically equivalent to a token, which is ASCII.
        static func == (a: Key, b: Key) -> Bool {
            a.text.utf8.count == b.text.utf8.count && a.text == b.text && a.base == b.base
        }
    }

    private let bytesMax: Int
    private var generation = 0
    private var recent: [Key: VerifiedToken] = [:]
    private var older: [Key: VerifiedToken] = [:]
    private var recentBytes = 0

    /// - Parameter bytesMax: of the tokens' texts.
    init(bytesMax: Int = 16 << 20) { self.bytesMax = bytesMax }

    func contains(_ text: String, base: String) -> Bool {
        let key = Key(text: text, base: base)
        return recent[key] != nil || older[key] != nil
    }

    /// - Parameter base: for which the token was verified.
    mutating func find(_ text: String, base: String = "fhir", generation: Int) -> VerifiedToken? {
        guard generation == self.generation else { return nil }
        let key = Key(text: text, base: base)
        if let token = recent[key] { return token }
        guard let token = older.removeValue(forKey: key) else { return nil }
        add(token, text: text, base: base, generation: generation)
        return token
    }

    mutating func add(_ token: VerifiedToken, text: String, base: String = "fhir", generation: Int)
    {
        // The keys were replaced while the token was being verified.
        guard generation >= self.generation else { return }
        if generation > self.generation {
            self = TokenCache(bytesMax: bytesMax)
            self.generation = generation
        }
        if recentBytes + text.utf8.count > bytesMax / 2 {
            (older, recent, recentBytes) = (recent, [:], 0)
        }
        if recent.updateValue(token, forKey: Key(text: text, base: base)) == nil {
            recentBytes += text.utf8.count
        }
    }
}
