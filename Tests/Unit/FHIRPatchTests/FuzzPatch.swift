import FHIRPath
import JSON

/// The fuzz entry point, for a JSON array of a patch and a resource. A patch of either kind fails
/// or gives JSON that can be stored and read again.
func fuzzPatch(_ bytes: [UInt8]) -> Bool {
    guard let pair = (try? JSONParser.parse(bytes))?.array, pair.count == 2 else { return true }
    let results = [
        try? JSONPatch(pair[0]).applied(to: pair[1]),
        try? FHIRPathPatch(pair[0]).applied(to: pair[1]),
    ]
    return results.allSatisfy { $0 == $0.flatMap { try? JSONParser.parse($0.serialized()) } }
}
