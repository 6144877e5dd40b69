/* Ring: four snakes in a round arena, as a CGI program.
 *
 *     quorate serve ring.wasm --name ring --every 50ms
 *
 *     GET  /                                     the page
 *     GET  /board                                the board, as the stream `board` has it after each tick
 *     POST /  {"join": "Ada"}                    takes a seat, and gives its key
 *     POST /  {"key": "...", "turn": "left"}     steers until the next turn: left, right or straight
 *     POST /  {"turn": "left"}                   the same for the snake "guest", which everybody may steer
 *
 * Each request starts from clean memory, so the whole game is one struct in /state/game.
 */
#include <fcntl.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { SEATS = 4, SPARKS = 5, HEADINGS = 32, NAME_MAX = 12, KEY_LETTERS = 16 };
enum { OUTER = 1000, INNER = 300, TOUCH = 30, REACH = 50 };
enum { FIRST_LENGTH = 16, GROWTH = 4, LENGTH_MAX = 96, SPARK_POINTS = 1, CRASH_POINTS = 3 };
enum { WAIT_TICKS = 30, IDLE_TICKS = 600 };

/* One step in each heading. `y` grows downwards, so the next heading is to the right. The page has the same table. */
static const int8_t STEP[HEADINGS] = {14,  14,  13,  12,  10,  8,  5,  3,  0, -3, -5, -8, -10, -12, -13, -14,
                                      -14, -14, -13, -12, -10, -8, -5, -3, 0, 3,  5,  8,  10,  12,  13,  14};

static const char PAGE[] = {
#embed "ring.html"
};

typedef struct {
    int32_t x, y;
} Point;

/* A free seat has no name, and the guest has no key. `path` has the headings of the last steps, the newest first. */
typedef struct {
    char name[NAME_MAX + 1], key[KEY_LETTERS + 1];
    Point head;
    int32_t turn, length, points, wait, idle;
    uint8_t path[LENGTH_MAX];
} Snake;

static struct {
    uint32_t tick;
    Snake snakes[SEATS];
    Point sparks[SPARKS];
} game;

/* The rules */

static Point moved(Point from, int heading, int steps) {
    return (Point){from.x + steps * STEP[heading], from.y + steps * STEP[(heading + 3 * HEADINGS / 4) % HEADINGS]};
}

static int is_near(Point one, Point other, int distance) {
    int x = one.x - other.x, y = one.y - other.y;
    return x * x + y * y < distance * distance;
}

static int is_inside(Point point, int margin) {
    return is_near(point, (Point){0, 0}, OUTER - margin) && !is_near(point, (Point){0, 0}, INNER + margin);
}

static int is_moving(const Snake *snake) { return snake->name[0] && !snake->wait; }

static int has_players(void) {
    for (int seat = 0; seat < SEATS; seat++)
        if (game.snakes[seat].name[0]) return 1;
    return 0;
}

/* All members draw the same numbers, and no visitor can foresee them. */
static void draw(void *bytes, size_t count) {
    if (getentropy(bytes, count)) exit(1);
}

static Point new_spark(void) {
    for (;;) {
        uint16_t drawn[2];
        draw(drawn, sizeof drawn);
        Point spark = {drawn[0] % (2 * OUTER) - OUTER, drawn[1] % (2 * OUTER) - OUTER};
        if (is_inside(spark, 2 * REACH)) return spark;
    }
}

static void put_at_start(int seat) {
    Snake *snake = &game.snakes[seat];
    int side = seat * HEADINGS / SEATS;
    snake->head = moved((Point){0, 0}, side, 40);
    snake->length = FIRST_LENGTH;
    snake->wait = WAIT_TICKS;
    memset(snake->path, (side + HEADINGS / 4) % HEADINGS, LENGTH_MAX);
}

static int lies_at(const Snake *snake, Point point) {
    Point part = snake->head;
    for (int at = 0; at < snake->length; part = moved(part, snake->path[at++], -1))
        if (is_near(part, point, TOUCH)) return 1;
    return 0;
}

static void step(Snake *snake) {
    memmove(snake->path + 1, snake->path, LENGTH_MAX - 1);
    snake->path[0] = (snake->path[1] + HEADINGS + snake->turn) % HEADINGS;
    snake->head = moved(snake->head, snake->path[0], 1);
    for (Point *spark = game.sparks; spark < game.sparks + SPARKS; spark++) {
        if (!is_near(snake->head, *spark, REACH)) continue;
        snake->points += SPARK_POINTS;
        if (snake->length < LENGTH_MAX) snake->length += GROWTH;
        *spark = new_spark();
    }
}

/* A snake may cross itself. Who is hit gets the points. */
static int crashes(const Snake *snake) {
    for (Snake *other = game.snakes; other < game.snakes + SEATS; other++) {
        if (other == snake || !is_moving(other) || !lies_at(other, snake->head)) continue;
        other->points += CRASH_POINTS;
        return 1;
    }
    return !is_inside(snake->head, TOUCH / 2);
}

/* All move before anybody crashes, so no seat has an advantage. */
static void tick(void) {
    int crashed[SEATS];
    game.tick++;
    for (Snake *snake = game.snakes; snake < game.snakes + SEATS; snake++) {
        if (!snake->name[0]) continue;
        if (++snake->idle > IDLE_TICKS) memset(snake, 0, sizeof *snake);
        else if (snake->wait) snake->wait--;
        else step(snake);
    }
    for (int seat = 0; seat < SEATS; seat++) crashed[seat] = is_moving(&game.snakes[seat]) && crashes(&game.snakes[seat]);
    for (int seat = 0; seat < SEATS; seat++)
        if (crashed[seat]) put_at_start(seat);
}

/* The seat of a new player, or -1. */
static int seated(const char *name) {
    for (int at = 0; at < SPARKS && !has_players(); at++) game.sparks[at] = new_spark();
    for (int seat = 0; seat < SEATS; seat++) {
        if (game.snakes[seat].name[0]) continue;
        strcpy(game.snakes[seat].name, name);
        put_at_start(seat);
        return seat;
    }
    return -1;
}

/* Text */

static char text[sizeof PAGE + 2048];
static size_t text_bytes;

static void add_bytes(const char *bytes, size_t count) {
    memcpy(text + text_bytes, bytes, count);
    text_bytes += count;
}

static void add_number(int number) {
    if (number < 0) text[text_bytes++] = '-';
    if (abs(number) > 9) add_number(abs(number) / 10);
    text[text_bytes++] = '0' + abs(number) % 10;
}

/* Like printf with %d and %s. The real one would make the module much larger. */
static void add(const char *form, ...) {
    va_list values;
    va_start(values, form);
    for (; *form; form++) {
        if (*form != '%') add_bytes(form, 1);
        else if (*++form == 'd') add_number(va_arg(values, int));
        else for (const char *word = va_arg(values, const char *); *word; word++) add_bytes(word, 1);
    }
    va_end(values);
}

static void add_board(void) {
    add("{\"tick\":%d,\"sparks\":[", game.tick);
    for (int at = 0; at < SPARKS; at++) add("%s[%d,%d]", at ? "," : "", game.sparks[at].x, game.sparks[at].y);
    add("],\"snakes\":[");
    for (const Snake *snake = game.snakes; snake < game.snakes + SEATS; snake++) {
        add(snake == game.snakes ? "" : ",");
        if (!snake->name[0]) {
            add("null");
            continue;
        }
        add("{\"name\":\"%s\",\"points\":%d,\"wait\":%d,", snake->name, snake->points, snake->wait);
        add("\"head\":[%d,%d],\"path\":\"", snake->head.x, snake->head.y);
        for (int at = 0; at < snake->length; at++) add_bytes(&"0123456789abcdefghijklmnopqrstuv"[snake->path[at]], 1);
        add("\"}");
    }
    add("]}\n");
}

/* Copies the text of a field of a flat JSON object. It is empty if it is missing, too long, or not plain ASCII. */
static void field(const char *json, const char *quoted_name, char *value, size_t room) {
    value[0] = 0;
    for (const char *at = json; (at = strstr(at, quoted_name));) {
        at += strlen(quoted_name);
        at += strspn(at, " \t\r\n");
        if (*at != ':') continue;
        at += 1 + strspn(at + 1, " \t\r\n");
        if (*at++ != '"') return;
        size_t count = 0;
        while (at[count] >= ' ' && at[count] <= '~' && at[count] != '"' && at[count] != '\\') count++;
        if (at[count] == '"' && count < room) strlcpy(value, at, count + 1);
        return;
    }
}

/* The service. If the program fails, its state stays as it was. */

static void put(int file, const void *bytes, size_t count) {
    if (write(file, bytes, count) != (ssize_t)count) exit(1);
}

static void save(void) { put(open("/state/game", O_WRONLY | O_CREAT, 0600), &game, sizeof game); }

static void publish(void) {
    add_board();
    put(open("/out/stream/board", O_WRONLY | O_CREAT, 0600), text, text_bytes);
    text_bytes = 0;
}

/* Every message starts the ticks again, unless its reply pauses them. */
static void begin_reply(int status, const char *type) {
    add("Status: %d\nContent-Type: %s\n%s\n", status, type, has_players() ? "" : "Quorate-Ticks: pause\n");
}

static void refuse(int status, const char *why) {
    begin_reply(status, "text/plain");
    add("%s\n", why);
}

static void show_seat(int seat) {
    if (seat < 0) return refuse(409, "all four seats are taken; one is free when its player rests for 600 ticks");
    save();
    begin_reply(200, "application/json");
    add("{\"seat\":%d,\"key\":\"%s\"}\n", seat, game.snakes[seat].key);
}

static void join(const char *name) {
    int seat = seated(name);
    if (seat >= 0) {
        char *key = game.snakes[seat].key;
        draw(key, KEY_LETTERS);
        for (int at = 0; at < KEY_LETTERS; at++) key[at] = 'a' + (key[at] & 15);
    }
    show_seat(seat);
}

static int seat_of(const char *key) {
    for (int seat = 0; seat < SEATS; seat++)
        if (game.snakes[seat].name[0] && !strcmp(game.snakes[seat].key, key)) return seat;
    return -1;
}

static void steer(const char *key, int has_key, int turn) {
    int seat = has_key && !key[0] ? -1 : seat_of(key);
    if (seat < 0 && has_key) return refuse(403, "no player has this key; join again");
    if (seat < 0) seat = seated("guest");
    if (seat >= 0) game.snakes[seat].turn = turn, game.snakes[seat].idle = 0;
    show_seat(seat);
}

static void take_message(void) {
    static const char *const TURNS[] = {"left", "straight", "right"};
    char body[256] = "", name[NAME_MAX + 1], key[KEY_LETTERS + 1] = "", turn[16];
    if (read(STDIN_FILENO, body, sizeof body - 1) < 0) exit(1);
    field(body, "\"join\"", name, sizeof name);
    field(body, "\"key\"", key, sizeof key);
    field(body, "\"turn\"", turn, sizeof turn);
    if (name[0]) return join(name);
    for (int at = 0; at < 3; at++)
        if (!strcmp(turn, TURNS[at])) return steer(key, strstr(body, "\"key\"") != NULL, at - 1);
    refuse(400, "send {\"join\": \"up to 12 plain letters\"}, or {\"turn\": \"left\"} with left, right or straight");
}

static int is(const char *variable, const char *value) { return !strcmp(getenv(variable) ?: "", value); }

int main(void) {
    int is_post = is("REQUEST_METHOD", "POST");
    /* Before the first message there is no file, and the game is empty. */
    if (read(open("/state/game", O_RDONLY), &game, sizeof game) != sizeof game) memset(&game, 0, sizeof game);
    if (is_post && is("PATH_INFO", "/_quorate/tick")) {
        tick();
        save();
        publish();
        begin_reply(204, "text/plain");
    } else if (is_post && is("PATH_INFO", "/")) {
        take_message();
    } else if (!is_post && is("PATH_INFO", "/")) {
        begin_reply(200, "text/html; charset=utf-8");
        add_bytes(PAGE, sizeof PAGE);
    } else if (!is_post && is("PATH_INFO", "/board")) {
        begin_reply(200, "application/json");
        add_board();
    } else {
        refuse(404, "the game is at /");
    }
    put(STDOUT_FILENO, text, text_bytes);
}
