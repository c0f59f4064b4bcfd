/// Verified tokens for one generation of the key set. When half of `bytesMax` has been added, the tokens that were not
/// used during that time are dropped.
struct TokenCache {
    private let bytesMax: Int
    private var generation = 0
    private var recent: [String: VerifiedToken] = [:]
    private var older: [String: VerifiedToken] = [:]
    private var recentBytes = 0

    /// - Parameter bytesMax: of the tokens' texts.
    init(bytesMax: Int = 16 << 20) { self.bytesMax = bytesMax }

    func contains(_ text: String) -> Bool { recent[text] != nil || older[text] != nil }

    mutating func find(_ text: String, generation: Int) -> VerifiedToken? {
        guard generation == self.generation else { return nil }
        if let token = recent[text] { return token }
        guard let token = older.removeValue(forKey: text) else { return nil }
        add(token, text: text, generation: generation)
        return token
    }

    mutating func add(_ token: VerifiedToken, text: String, generation: Int) {
        // The keys were replaced while the token was being verified.
        guard generation >= self.generation else { return }
        if generation > self.generation {
            self = TokenCache(bytesMax: bytesMax)
            self.generation = generation
        }
        if recentBytes + text.utf8.count > bytesMax / 2 {
            (older, recent, recentBytes) = (recent, [:], 0)
        }
        if recent.updateValue(token, forKey: text) == nil { recentBytes += text.utf8.count }
    }
}
