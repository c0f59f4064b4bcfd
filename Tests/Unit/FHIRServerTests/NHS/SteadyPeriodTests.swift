import Cryptography
import Testing

/// A signer's validated chain is used again only within this period.
@Suite struct SteadyPeriodTests {
    @Test func aChainHasOneResultInItsPeriod() throws {
        let (start, key) = (1_700_000_000, try PrivateKey())
        let authority = try X509Certificate(
            commonName: "authority", key: key, start: start + 10, end: start + 100,
            extensions: [("basicConstraints", "critical,CA:TRUE")], issuer: nil)
        let signer = try X509Certificate(
            commonName: "signer", key: try PrivateKey(), start: start, end: start + 50,
            extensions: [], issuer: (authority, key))
        let authorities = try TrustedAuthorities(
            text: TrustedAuthorities.text(ofFile: Array(authority.pem().utf8)))
        func isTrusted(at time: Int) -> Bool {
            (try? authorities.chain(of: signer, through: [], at: time)) != nil
        }
        let period: Range<Int> = authorities.steadyPeriod(of: [signer], around: start + 20)
        #expect(period == (start + 11)..<(start + 50))
        #expect(isTrusted(at: period.lowerBound) && isTrusted(at: period.upperBound - 1))
        for time in [start - 1, start + 9, start + 51, start + 101] {
            let other: Range<Int> = authorities.steadyPeriod(of: [signer], around: time)
            #expect(other.contains(time) && !other.overlaps(period) && !isTrusted(at: time))
        }
    }
}
