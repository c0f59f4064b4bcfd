/// SNOMED CT identifiers (Release File Specification, chapter 6), and those that RF2 relies on.
package enum SCTID {
    package static let root: UInt64 = 138_875_005
    package static let isA: UInt64 = 116_680_003
    package static let coreModule: UInt64 = 900_000_000_000_207_008
    package static let primitive: UInt64 = 900_000_000_000_074_008
    package static let defined: UInt64 = 900_000_000_000_073_002
    package static let fullySpecifiedName: UInt64 = 900_000_000_000_003_001
    package static let synonym: UInt64 = 900_000_000_000_013_009
    package static let definition: UInt64 = 900_000_000_000_550_004
    package static let caseInsensitive: UInt64 = 900_000_000_000_448_009
    package static let caseSensitive: UInt64 = 900_000_000_000_017_005
    package static let preferred: UInt64 = 900_000_000_000_548_007
    package static let acceptable: UInt64 = 900_000_000_000_549_004
    package static let usEnglish: UInt64 = 900_000_000_000_509_007
    package static let gbEnglish: UInt64 = 900_000_000_000_508_004
    /// The two parts of the NHS realm language reference set: clinical terms, and medicines.
    package static let nhsDialects: [UInt64] = [999_001_261_000_000_100, 999_000_691_000_001_104]
    package static let moduleDependencies: UInt64 = 900_000_000_000_534_007
    package static let sameAs: UInt64 = 900_000_000_000_527_005
    package static let replacedBy: UInt64 = 900_000_000_000_526_001
    package static let possiblyEquivalentTo: UInt64 = 900_000_000_000_523_009
    package static let partiallyEquivalentTo: UInt64 = 1_186_924_009
    package static let possiblyReplacedBy: UInt64 = 1_186_921_001
    package static let wasA: UInt64 = 900_000_000_000_528_000
    package static let alternative: UInt64 = 900_000_000_000_530_003
    package static let similarTo: UInt64 = 900_000_000_000_529_008
    package static let movedTo: UInt64 = 900_000_000_000_524_003
    package static let movedFrom: UInt64 = 900_000_000_000_525_002

    /// Returns the number that 6 to 18 digits without a leading zero spell. It ignores the check digit.
    package static func parse(_ digits: some Collection<UInt8>) -> UInt64? {
        guard (6...18).contains(digits.count), digits.first != UInt8(ascii: "0") else { return nil }
        var id: UInt64 = 0
        for digit in digits {
            guard digit &- 0x30 < 10 else { return nil }
            id = id &* 10 &+ UInt64(digit &- 0x30)
        }
        return id
    }

    /// Whether the partition identifier is that of a concept.
    package static func isConcept(_ id: UInt64) -> Bool { id / 10 % 10 == 0 && id / 100 % 10 < 2 }

    /// Whether the last digit is the Verhoeff check digit of the others.
    package static func hasValidCheckDigit(_ id: UInt64) -> Bool {
        var (rest, position, check): (UInt64, Int, Int) = (id, 0, 0)
        verhoeffSteps.withUnsafeBufferPointer { steps in
            while rest > 0 {
                check = Int(steps[(position & 7) &* 100 &+ check &* 10 &+ Int(rest % 10)])
                rest /= 10
                position &+= 1
            }
        }
        return check == 0
    }

    /// The next state for a position, a state and a digit: a product in the dihedral group D5.
    private static let verhoeffSteps: [UInt8] = (0..<800).map { (index: Int) -> UInt8 in
        let permutation: [Int] = [1, 5, 7, 6, 2, 8, 3, 0, 9, 4]
        let state: Int = index / 10 % 10
        let digit: Int = (0..<index / 100).reduce(index % 10) { digit, _ in permutation[digit] }
        let rotation: Int = (state < 5 ? state + digit : state + 10 - digit) % 5
        return UInt8((state < 5) == (digit < 5) ? rotation : rotation + 5)
    }
}
