/// The `#id` links of all narratives in a resource or Bundle, and the ids that they may name.
struct NarrativeLinkTargets {
    /// Few resources have links, so the ids are hashed only then.
    var ids: [String] = []
    var links: [(location: String, ids: [String])] = []
}

/// R4 "Narrative", "Image References" and "Linking between Data and Narrative".
extension Walker {
    mutating func noteLinks(of narrative: Narrative.Report) {
        guard checksTolerated, narrative.problem == nil else { return }
        narrativeLinks.ids += narrative.anchors
        if !narrative.fragments.isEmpty {
            narrativeLinks.links.append((path.location(), narrative.fragments))
        }
        if let url = narrative.malformedURL {
            tolerate(
                .value,
                "The link \(quoted(url)) is not a URL. Percent-encode its special characters.")
        }
    }

    /// After the walk, unless an error may have hidden an id from it.
    mutating func checkNarrativeLinks() {
        guard !narrativeLinks.links.isEmpty else { return }
        let targets: Set<String> = Set(narrativeLinks.ids)
        for (location, ids) in narrativeLinks.links
        where errors.isEmpty && tolerated.count < ResourceValidator.issuesMax {
            guard let id = ids.first(where: { !$0.isEmpty && !targets.contains($0) })
            else { continue }
            let message =
                "The link \(quoted("#" + id)) matches no anchor, element id or contained resource."
            tolerated.append(ValidationIssue(.error, .notFound, at: location, message).tolerated)
        }
    }
}
