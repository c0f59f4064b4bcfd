import Primitives
import RecordModel
import Testing

@Suite struct ContinuationTests {
    private static let clauses = [
        RecordQuery.Clause(anyOf: [TermMatch(name: [1], values: .prefix([2]))])
    ]
    private static let place = QueryContinuation(
        revision: Revision(77), after: QueryPosition(alternative: 3, value: [0, 9], key: [5]))

    @Test func aTokenOpensForItsOwnRequestOnly() {
        let token = Self.place.token(Self.clauses, scope: [1])
        func open(_ token: Bytes, _ clauses: [RecordQuery.Clause], _ scope: Bytes)
            -> QueryContinuation?
        { QueryContinuation(token: token, clauses, scope: scope) }
        #expect(open(token, Self.clauses, [1]) == Self.place)
        #expect(open(token, Self.clauses, [2]) == nil)
        #expect(open(token, Self.clauses + Self.clauses, [1]) == nil)
        #expect(VersionPosition(token: token, historyOf: [1], scope: [1]) == nil)

        let version = VersionPosition(revision: Revision(9), subRevision: 4)
        let other = version.token(historyOf: [1], scope: [1])
        #expect(VersionPosition(token: other, historyOf: [1], scope: [1]) == version)
        #expect(VersionPosition(token: other, historyOf: [2], scope: [1]) == nil)
    }

    /// Their digest is no secret. What a token says is counted with.
    @Test(arguments: [Int64.min, -1, 0])
    func aTokenOfNoRevisionIsNone(revision: Int64) {
        var place = Self.place
        place.revision = Revision(revision)
        let token = place.token(Self.clauses, scope: [])
        #expect(QueryContinuation(token: token, Self.clauses, scope: []) == nil)
        let version = VersionPosition(revision: Revision(revision), subRevision: 4)
        let other = version.token(historyOf: [1], scope: [])
        #expect(VersionPosition(token: other, historyOf: [1], scope: []) == nil)
    }

    @Test func aMangledTokenIsNone() {
        let token = Self.place.token(Self.clauses, scope: [])
        for place in token.indices {
            for bit in 0..<8 {
                var mangled = token
                mangled[place] ^= 1 << bit
                #expect(QueryContinuation(token: mangled, Self.clauses, scope: []) == nil)
            }
            #expect(
                QueryContinuation(token: Bytes(token[..<place]), Self.clauses, scope: []) == nil)
        }
        #expect(QueryContinuation(token: token + [0], Self.clauses, scope: []) == nil)
    }
}
