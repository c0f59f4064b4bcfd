import JSON
import Testing

@Suite struct SortedJSONTests {
    /// Short and long names that share a start, with zeros, escapes and text outside ASCII.
    private static let names: [String] = [
        "", "\0", "a", "a\0", "a\0\0", "ab", "B", "b", "\"", "é", "abcdefgh", "abcdefgi",
        "abcdefgh\0", "abcdefghi", "abcdefghaz", "abcdefghijklmno", "abcdefghijklmnn",
        "abcdefghijklmnop", "abcdefghé", "bbcdefga",
    ]

    @Test func membersAreInTheOrderOfTheirBytes() {
        for first in Self.names {
            for second in Self.names where first.utf8.lexicographicallyPrecedes(second.utf8) {
                let members = [JSONObject.Member(first, 1), JSONObject.Member(second, 2)]
                for given in [members, Array(members.reversed())] {
                    var text: [UInt8] = []
                    JSONValue.object(JSONObject(given)).writeSorted(into: &text) { $1 }
                    #expect(text == JSONValue.object(JSONObject(members)).serialized())
                }
            }
        }
    }

    @Test func onlyAMembersOwnValueHasItsName() throws {
        let given = #"{"z":[1,{"y":null,"x":{}}],"a":"text","m":[]}"#
        var text: [UInt8] = Array("start".utf8)
        try JSONParser.parse(Array(given.utf8)).writeSorted(into: &text) { name, _ in
            JSONValue.string(name)
        }
        let expected = #"start{"a":"a","m":[],"z":["",{"x":{},"y":"y"}]}"#
        #expect(String(decoding: text, as: UTF8.self) == expected)
    }
}
