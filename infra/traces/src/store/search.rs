//! Searches for traces.

use std::collections::{BTreeSet, HashMap};

use super::{
    Store,
    chunk::{Chunk, NONE, Operation},
    decode::{Cursor, EncodedValue, SpanHeader},
    model::{STATUS_ERROR, Span, TraceId, jaeger_names, text_of},
    tables::StringTable,
};

/// Search criteria; one span must match all of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Search {
    /// Service name.
    pub service: String,
    /// Span name.
    pub operation: Option<String>,
    /// Attributes of the span, its events, its resource or its scope, with their values as text.
    pub tags: Vec<(String, String)>,
    /// Earliest and latest start, in nanoseconds since 1970.
    pub start: u64,
    #[expect(missing_docs, reason = "see start")]
    pub end: u64,
    /// Minimum and maximum duration, in nanoseconds.
    pub shortest: u64,
    #[expect(missing_docs, reason = "see shortest")]
    pub longest: u64,
    /// Maximum number of traces.
    pub limit: usize,
}

impl Store {
    /// Returns the traces whose matching spans started last, the latest first.
    #[must_use]
    pub fn search(&self, search: &Search) -> Vec<Vec<Span>> {
        let mut latest = LatestTraces { limit: search.limit, ..LatestTraces::default() };
        // Neither chunks nor their spans are ordered by time: several chunks fill up at once, and spans arrive late.
        self.for_each_chunk(|chunk| {
            if chunk.starts.is_some_and(|(_, last)| latest.admits(last)) {
                ChunkSearch::new(chunk, search).add_matches(&mut latest);
            }
        });
        let ids: Vec<_> = latest.by_start.into_iter().rev().map(|(_, id)| id).collect();
        self.traces(&ids).into_iter().filter(|spans| !spans.is_empty()).collect()
    }
}

/// The latest traces found so far, each with the start of its latest matching span.
#[derive(Default)]
struct LatestTraces {
    limit: usize,
    by_start: BTreeSet<(u64, TraceId)>,
    starts: HashMap<TraceId, u64>,
}

impl LatestTraces {
    fn admits(&self, start: u64) -> bool {
        self.by_start.len() < self.limit || self.by_start.first().is_some_and(|(oldest, _)| start > *oldest)
    }

    fn add(&mut self, id: TraceId, start: u64) {
        let known = self.starts.entry(id).or_insert(start);
        self.by_start.remove(&(*known, id));
        *known = start.max(*known);
        self.by_start.insert((*known, id));
        if self.by_start.len() > self.limit
            && let Some((_, oldest)) = self.by_start.pop_first()
        {
            self.starts.remove(&oldest);
        }
    }
}

/// A search compiled for one chunk.
struct ChunkSearch<'c> {
    chunk: &'c Chunk,
    search: &'c Search,
    /// For each operation of the chunk, whether it matches.
    operations: Vec<bool>,
    tags: Vec<TagFilter<'c>>,
    /// Whether the chunk's indexes rule out a match.
    cannot_match: bool,
}

struct TagFilter<'c> {
    key: &'c str,
    text: &'c str,
    /// Index of the key, or `None` if no attribute in this chunk has it.
    key_index: Option<u32>,
    int: Option<i64>,
    /// Results for resources and scopes that were already checked.
    resource_matches: HashMap<u32, bool>,
    scope_matches: HashMap<u32, bool>,
}

impl<'c> ChunkSearch<'c> {
    fn new(chunk: &'c Chunk, search: &'c Search) -> Self {
        let strings = &chunk.tables.strings;
        let service = strings.find(&search.service);
        let name = search.operation.as_ref().map(|name| strings.find(name));
        let matches_operation = |operation: &Operation| {
            Some(operation.service) == service && name.is_none_or(|name| Some(operation.name) == name)
        };
        let operations: Vec<bool> = chunk.operations.iter().map(matches_operation).collect();
        let tags: Vec<_> = search.tags.iter().map(|(key, text)| TagFilter::new(chunk, key, text)).collect();
        let in_time = chunk.starts.is_some_and(|(first, last)| first <= search.end && last >= search.start);
        let cannot_match = !in_time || !operations.contains(&true) || tags.iter().any(|tag| !tag.may_match(chunk));
        Self { chunk, search, operations, tags, cannot_match }
    }

    fn add_matches(mut self, latest: &mut LatestTraces) {
        if self.cannot_match {
            return;
        }
        let chunk = self.chunk;
        for span in (0..chunk.spans() as u32).rev() {
            if self.operations.get(chunk.operation_of[span as usize] as usize) != Some(&true) {
                continue;
            }
            let header = chunk.header(span);
            if latest.admits(header.start)
                && self.matches(span, &header)
                && let Some(trace) = chunk.traces.get(chunk.trace_of[span as usize] as usize)
            {
                latest.add(trace.id, header.start);
            }
        }
    }

    fn matches(&mut self, span: u32, header: &SpanHeader<'c>) -> bool {
        let Search { start, end, shortest, longest, .. } = *self.search;

        let duration = header.duration();
        let in_range = (start..=end).contains(&header.start) && (shortest..=longest).contains(&duration);
        in_range && (self.tags.is_empty() || self.matches_tags(span, header))
    }

    fn matches_tags(&mut self, span: u32, header: &SpanHeader<'c>) -> bool {
        let chunk = self.chunk;
        self.tags
            .iter_mut()
            .all(|tag| tag.matches_span(chunk, span, header) || tag.matches_resource_or_scope(chunk, header))
    }
}

impl<'c> TagFilter<'c> {
    fn new(chunk: &'c Chunk, key: &'c str, text: &'c str) -> Self {
        let int = text.parse().ok().filter(|int: &i64| int.to_string() == text);
        let key_index = chunk.tables.keys.find(key);
        Self { key, text, key_index, int, resource_matches: HashMap::new(), scope_matches: HashMap::new() }
    }

    /// Returns whether the chunk's string tables allow a match. This makes searches for rare values fast.
    fn may_match(&self, chunk: &Chunk) -> bool {
        let tables = &chunk.tables;
        let may_be_text = tables.strings.find(self.text).is_some() || !StringTable::is_shared(self.text);
        let may_be_other = self.int.is_some() || matches!(self.text, "true" | "false") || tables.has_other_values;
        is_derived_tag(self.key) || self.key_index.is_some() && (may_be_text || may_be_other)
    }

    fn matches_span(&self, chunk: &'c Chunk, span: u32, header: &SpanHeader<'c>) -> bool {
        let mut details = header.clone().details(&chunk.tables);
        let is = |text: Option<&str>| text == Some(self.text);
        let derived = match self.key {
            "span.kind" => is(jaeger_names::kind(chunk.operation_at(span).kind)),
            "otel.status_code" => is(jaeger_names::status(details.status)),
            "otel.status_description" => is(Some(details.message)),
            "w3c.tracestate" => is(Some(details.state)),
            "error" => match self.text {
                "true" => details.status == STATUS_ERROR,
                "false" => details.status != STATUS_ERROR,
                _ => false,
            },
            _ => false,
        };
        if derived || self.key_index.is_none() {
            return derived;
        }
        let mut matches = self.matches_any(chunk, &mut details.rest);
        for _ in 0..details.events() {
            if matches {
                break;
            }
            // Skips the time, name and dropped count of the event.
            details.rest.number();
            chunk.tables.strings.read(&mut details.rest);
            details.rest.number();
            matches = self.matches_any(chunk, &mut details.rest);
        }
        matches
    }

    fn matches_resource_or_scope(&mut self, chunk: &Chunk, header: &SpanHeader<'_>) -> bool {
        if let (Some(resource), Some(scope)) =
            (self.resource_matches.get(&header.resource), self.scope_matches.get(&header.scope))
        {
            return *resource || *scope;
        }
        let resource_matches = self.matches_any(chunk, &mut chunk.resources.resource_at(header.resource).1);
        let (_, name, version, mut attributes) = chunk.resources.scope_at(header.scope, &chunk.tables);
        let scope_matches = match self.key {
            "otel.scope.name" => name == self.text,
            "otel.scope.version" => version == self.text,
            _ => self.matches_any(chunk, &mut attributes),
        };
        self.resource_matches.insert(header.resource, resource_matches);
        self.scope_matches.insert(header.scope, scope_matches);
        resource_matches || scope_matches
    }

    /// Returns whether a list of attributes matches. Reads the whole list if it does not.
    fn matches_any<'w>(&self, chunk: &'w Chunk, cursor: &mut Cursor<'w>) -> bool {
        let key = self.key_index.unwrap_or(NONE);
        while let Some((key_index, encoded)) = chunk.tables.next_attribute(cursor) {
            if key_index == key && self.matches_value(chunk, encoded) {
                return true;
            }
        }
        false
    }

    fn matches_value<'w>(&self, chunk: &'w Chunk, encoded: EncodedValue<'w>) -> bool {
        match encoded {
            EncodedValue::Text(text) => text == self.text,
            EncodedValue::Int(value) => self.int == Some(value),
            EncodedValue::Bool(value) => self.text == if value { "true" } else { "false" },
            EncodedValue::Empty => self.text.is_empty(),
            other => text_of(&chunk.tables.value(other)) == self.text,
        }
    }
}

/// Returns whether Jaeger derives this tag from other fields of a span.
fn is_derived_tag(key: &str) -> bool {
    matches!(
        key,
        "span.kind"
            | "error"
            | "otel.status_code"
            | "otel.status_description"
            | "otel.scope.name"
            | "otel.scope.version"
            | "w3c.tracestate"
    )
}
