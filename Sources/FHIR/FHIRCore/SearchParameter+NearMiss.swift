extension SearchParameter {
    /// The code that an unknown parameter is probably a misspelling of.
    ///
    /// - Parameter codes: the parameters of the searched types. R4's others count only for a name
    ///   of six characters or more, because most short words resemble one of them.
    package static func nearMiss(_ name: String, among codes: [String]) -> String? {
        let code = code(in: name)
        let general = definedCodes.filter { $0.hasPrefix("_") }
        guard !codes.contains(code), !general.contains(code) else { return nil }
        let typed = comparable(code)
        return closest(to: typed, among: codes + general)
            ?? (typed.count >= 6 && !isDefinedInR4(name)
                ? closest(to: typed, among: definedCodes) : nil)
    }

    /// Case, `-` and `_` do not count as differences.
    private static func comparable(_ code: String) -> [UInt8] {
        code.lowercased().utf8.filter { $0 != UInt8(ascii: "-") && $0 != UInt8(ascii: "_") }
    }

    private static func closest(to typed: [UInt8], among codes: [String]) -> String? {
        let near = codes.compactMap { code -> (edits: Int, code: String)? in
            let known = comparable(code)
            let length = max(typed.count, known.count)
            let editsMax = length >= 9 ? 2 : length >= 4 ? 1 : 0
            return (0...editsMax).first { isWithin($0, typed[...], known[...]) }.map { ($0, code) }
        }
        return near.min { $0 < $1 }?.code
    }

    /// An edit inserts, removes or replaces a character, or swaps two adjacent ones.
    private static func isWithin(_ edits: Int, _ a: ArraySlice<UInt8>, _ b: ArraySlice<UInt8>)
        -> Bool
    {
        guard abs(a.count - b.count) <= edits else { return false }
        var (a, b) = (a, b)
        while let first = a.first, first == b.first { (a, b) = (a.dropFirst(), b.dropFirst()) }
        if a.isEmpty || b.isEmpty { return true }
        guard edits > 0 else { return false }
        let isSwap = a.dropFirst().first == b.first && b.dropFirst().first == a.first
        return isWithin(edits - 1, a.dropFirst(), b.dropFirst())
            || isWithin(edits - 1, a.dropFirst(), b) || isWithin(edits - 1, a, b.dropFirst())
            || isSwap && isWithin(edits - 1, a.dropFirst(2), b.dropFirst(2))
    }
}
