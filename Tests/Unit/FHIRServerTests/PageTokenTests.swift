import FHIRSearch
import Primitives
import RecordModel
import RecordStore
import Testing

@testable import FHIRDatabase

/// The expected bytes are in the formats of release 0.5.0, whose members exchange tokens with this build.
@Suite struct PageTokenTests {
    private static let after = Search.Cursor.after(
        VersionPosition(revision: Revision(8), subRevision: 2))

    private static let search = PageToken.Request(
        path: "/Patient", items: [QueryItem(name: "gender", value: "male")])

    @Test func aTokenOfAPlainBaseKeepsItsBytesAtLevelFive() throws {
        let revisions: [Int: Revision] = [1: Revision(9)]
        let cases: [(String, PageToken.Request, PagePosition)] = [
            (
                "BPG2gXAJAAAAAAAAAAUAAAAAAAAAQE5a_v__________FAAAAOg1nxg", Self.search,
                PagePosition(revisions: revisions, offset: 20, now: 5)
            ),
            (
                "BvG2gXAJAAAAAAAAAAUAAAAAAAAAQE5a_v__________CAAAAAAAAAACAAAAFAAAAKMTDMk",
                Self.search,
                PagePosition(revisions: revisions, cursors: [1: Self.after], offset: 20, now: 5)
            ),
            (
                "A1EK9fIJAAAAAAAAAAAAAAAAAAAAAAAAAP__________CAAAAAAAAAACAAAAa_HcUg",
                .init(path: "Patient"), PagePosition(revisions: revisions, cursors: [1: Self.after])
            ),
            (
                "AnP7rEIIAAAAAAAAAG8g9dw", .init(path: "Patient/a"),
                PagePosition(cursors: [1: .after(.first(of: Revision(8)))])
            ),
        ]
        for (text, request, expected) in cases {
            let bytes = try #require(Base64.url.decode(text.utf8))
            let position = try PageToken.earlierPosition(in: bytes, request)
            #expect(position.revisions == expected.revisions)
            #expect(position.cursors == expected.cursors)
            #expect(position.offset == expected.offset)
            #expect(position.now == expected.now)
            #expect(PageToken.earlierBytes(of: expected, request) == bytes)
            for other in [
                PageToken.Request(path: "/Group", items: request.items),
                .init(path: request.path, items: [QueryItem(name: "gender", value: "other")]),
            ] {
                #expect(throws: FHIRFailure.self) {
                    try PageToken.earlierPosition(in: bytes, other)
                }
            }
            #expect(throws: FHIRFailure.self) {
                try PageToken.position(in: bytes, request, incarnation: 0)
            }
        }
    }

    @Test(arguments: [false, true])
    func aTokenOfSeveralPartitionsKeepsItsBytes(hasMoments: Bool) throws {
        // The revisions, the cursors, the offset, the time and an absent total; then the moments.
        var body: Bytes = [2, 1, 9, 3, 11, 1, 3, 1, 8, 2, 20, 5, 0]
        if hasMoments { body += [1, 3, 4, 1, 6] }
        let bytes = ContinuationToken.seal(body, for: Bytes("7 /Patient?gender=male".utf8))
        let position = try PageToken.position(in: bytes, Self.search, incarnation: 7)
        #expect(position.revisions == [1: Revision(9), 3: Revision(11)])
        #expect(position.cursors == [3: Self.after])
        #expect(position.offset == 20)
        #expect(position.now == 5)
        #expect(position.moments?[3] == (hasMoments ? 4 : nil))
        #expect(position.moments?[1] == (hasMoments ? 6 : nil))
        #expect(PageToken.bytes(of: position, Self.search, incarnation: 7) == bytes)
        #expect(throws: FHIRFailure.self) {
            try PageToken.position(in: bytes, Self.search, incarnation: 8)
        }
        #expect(throws: FHIRFailure.self) { try PageToken.earlierPosition(in: bytes, Self.search) }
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
