import FHIRSearch
import Primitives
import RecordModel
import Testing

@testable import FHIRDatabase

/// The expected bytes are in the formats of release 0.5.0, whose members exchange tokens with this build.
@Suite struct PageTokenTests {
    private static let after = Search.Cursor.after(
        VersionPosition(revision: Revision(8), subRevision: 2))

    private func opened(_ text: String, _ binding: PageToken.Binding) throws -> PagePosition? {
        guard case .snapshot(let position) = try PageToken(text, binding).position else {
            return nil
        }
        return position
    }

    @Test func aTokenOfOnePartitionKeepsItsBytes() throws {
        let cases: [(text: String, cursors: [Int: Search.Cursor], offset: Int?)] = [
            (
                "AwcAAAAJAAAAAAAAAAUAAAAAAAAAAwAAAP__________CAAAAAAAAAACAAAABZqAOQ",
                [1: Self.after], nil
            ),
            ("BAcAAAAJAAAAAAAAAAUAAAAAAAAAAwAAAP__________FAAAAFh5i6M", [:], 20),
            (
                "BgcAAAAJAAAAAAAAAAUAAAAAAAAAAwAAAP__________CAAAAAAAAAACAAAAFAAAAN6Dx5Q",
                [1: Self.after], 20
            ),
        ]
        for (text, cursors, offset) in cases {
            let position = try #require(try opened(text, .checksum(7)))
            #expect(position.revisions == [1: Revision(9)])
            #expect(position.cursors == cursors)
            #expect(position.offset == offset)
            #expect(position.now == 5)
            #expect(position.query == 3)
            #expect(position.token(.checksum(7)) == text)
            #expect(throws: FHIRFailure.self) { try PageToken(text, .checksum(8)) }
            #expect(throws: FHIRFailure.self) { try PageToken(text, .digest("7")) }
        }
    }

    @Test(arguments: [false, true])
    func aTokenOfSeveralPartitionsKeepsItsBytes(hasMoments: Bool) throws {
        // The revisions, the cursors, the offset, the time and an absent total; then the moments.
        var body: Bytes = [2, 1, 9, 3, 11, 1, 3, 1, 8, 2, 20, 5, 0]
        if hasMoments { body += [1, 3, 4, 1, 6] }
        let request = "7 /Patient?"
        let text = Base64.url.encode(ContinuationToken.seal(body, for: Bytes(request.utf8)))
        let position = try #require(try opened(text, .digest(request)))
        #expect(position.revisions == [1: Revision(9), 3: Revision(11)])
        #expect(position.cursors == [3: Self.after])
        #expect(position.offset == 20)
        #expect(position.now == 5)
        #expect(position.moments?[3] == (hasMoments ? 4 : nil))
        #expect(position.moments?[1] == (hasMoments ? 6 : nil))
        #expect(position.token(.digest(request)) == text)
        #expect(throws: FHIRFailure.self) { try PageToken(text, .digest("8 /Patient?")) }
        #expect(throws: FHIRFailure.self) { try PageToken(text, .checksum(7)) }
    }

    @Test func linksMoveByThePage() throws {
        let here = PagePosition(revisions: [1: Revision(9)], offset: 5)
        #expect(here.advanced(by: 10, to: [:]) == nil)
        let next = try #require(here.advanced(by: 10, to: [1: Self.after]))
        #expect(next.offset == 15)
        #expect(next.previous(count: 10, offsetMax: 5)?.onlyCursor == .offset(5))
        #expect(next.previous(count: 10, offsetMax: 4) == nil)
        #expect(here.previous(count: 10, offsetMax: 0)?.onlyCursor == .offset(0))
    }
}
